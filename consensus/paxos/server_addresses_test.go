package paxos

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

func TestRemovedNodeDepartsOnceAndReturnsWithItsAddress(t *testing.T) {
	b, out := newBook(nil), &coterie.Outbox{}
	b.enter(0, out, []Member{{"b", "b:1"}})
	b.enter(0, out, []Member{{ID: "b"}})
	const removed = 10 * electionTime
	b.depart(removed, out, []coterie.NodeID{"b"}, electionTime)
	var departures []instant
	for now := removed; now < 3*removed; now += electionTime {
		b.depart(now, out, nil, electionTime)
		if len(out.Take().Events) > 0 {
			departures = append(departures, now)
		}
	}
	require.Equal(t, []instant{removed + probeTimeouts*electionTime}, departures)
	b.keep(3*removed, out, "b")
	require.Equal(t, []any{located{{"b", "b:1"}}}, out.Take().Events)
}

func TestFullBookForgetsOnlyDepartedNodes(t *testing.T) {
	b, out := newBook(nil), &coterie.Outbox{}
	for i := range maxMet + 1 {
		b.enter(0, out, []Member{{ID: coterie.NodeID(fmt.Sprint(i))}})
	}
	for _, now := range []instant{0, probeTimeouts * electionTime, (probeTimeouts + 1) * electionTime} {
		b.depart(now, out, nil, electionTime)
	}
	require.Equal(t, maxMet+1, len(out.Take().Events), "every node departs")
	require.Len(t, b.listings, maxMet)
}

func TestLearningTellsTheTransportOnlyOfNewMembers(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.teach(changeTo("a", "b"))
	n.events = nil
	n.teach(consensus.Entry{})
	require.Empty(t, emitted[located](n.events))
}

func TestLeaderTellsOtherMembersOnlyAnAddressThatTheLogHasSet(t *testing.T) {
	for from, messages := range []int{0, 1} {
		n := newLone(t, "a", "b", "c")
		n.journal[0] = encoded(message{kind: kindBase, confs: []savedConf{{uint64(from), []Member{{"a", "a:1"}, {"b", "b:1"}}}}})
		n.crash()
		n.step("b", promiseOf(n.candidate("b"), 1, Ballot{}, ""))
		n.after(0)
		require.Len(t, n.sentTo("b", kindSnapshot), messages)
	}
}

func TestAddressIsTakenOnlyFromALeaderWithANewerLog(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	address := func(from coterie.NodeID, through uint64) string {
		n.receive(from, message{kind: kindSnapshot, ballot: leaderB, chosen: through, confs: []savedConf{{1, []Member{{"b", "b:2"}}}}})
		return n.addresses()["b"]
	}
	require.Empty(t, address("c", 1))
	require.Empty(t, address("b", 0))
	require.Equal(t, "b:2", address("b", 1))
}

func TestLeaderTellsItsAddressOnlyToANomineeThatHasNotReachedIt(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.wins("b")
	n.silent = "e"
	n.Reconfigure(n.now, 1, append(membersOf("b", "c", "d", "e"), Member{"a", "a:1"}))
	n.ready()
	n.after(beatTime)
	require.Empty(t, n.sentTo("d", kindSnapshot), "its handshake shows that its address of the leader works")
	told := n.sentTo("e", kindSnapshot)
	require.Len(t, told, 1)
	require.Equal(t, []Member{{"a", "a:1"}}, told[0].confs[0].members)
}
