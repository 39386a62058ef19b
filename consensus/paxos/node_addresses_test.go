package paxos

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/transport"
)

// addressed returns the leader a of the members a, b and c. The log has their addresses, and the Config has none.
func addressed(t *testing.T) (*lone, Ballot) {
	t.Helper()
	n := newLone(t, "a", "b", "c")
	n.journal[0] = encoded(message{kind: kindBase, confs: []savedConf{{0, []Member{{"a", "a:1"}, {"b", "b:1"}, {"c", "c:1"}}}}})
	n.crash()
	return n, n.leads("b")
}

// addresses returns the addresses that the transport has after the events.
func (n *lone) addresses() map[coterie.NodeID]string {
	book := map[coterie.NodeID]string{}
	for _, e := range n.events {
		if gone := n.cfg.node().Departed; gone != nil {
			delete(book, gone(e))
		}
		if found := addressesIn(e); found != nil {
			for id, address := range found {
				if address != "" {
					book[id] = address
				}
			}
		}
	}
	return book
}

// run lets steps of half a heartbeat interval pass. The members b and c answer while the transport has no address "typo:1" for them. As with a host,
// the messages of a batch leave before its events.
func (n *lone) run(b Ballot, steps int) {
	for range steps {
		book := n.addresses()
		n.after(n.state.cfg.HeartbeatInterval / 2)
		sent := n.sent
		for i, m := range n.answers() {
			switch to := sent[i].To; {
			case book[to] == "typo:1" || to != "b" && to != "c":
			case m.kind == kindPrepare && m.poll:
				n.receive(to, message{kind: kindPromise, poll: true, ballot: b, first: m.first, chosen: n.state.chosen})
			case m.kind == kindAccept:
				n.receive(to, message{kind: kindAccepted, ballot: b, round: m.round})
			}
		}
	}
}

func TestMovedMembersMustAnswerAtTheNewAddress(t *testing.T) {
	for _, members := range [][]Member{
		{{"a", "a:1"}, {"b", "typo:1"}, {"c", "typo:1"}},
		{{"a", "new:1"}, {"b", "b:1"}, {"c", "typo:1"}},
	} {
		n, b := addressed(t)
		n.run(b, 2)
		n.Reconfigure(n.now, 1, members)
		n.run(b, 100)
		require.Zero(t, n.state.log.last(), "nothing was proposed")
		done := n.events[slices.IndexFunc(n.events, func(e any) bool { _, ok := e.(Done); return ok })].(Done)
		require.ErrorIs(t, done.Err, ErrNotCaughtUp)
		require.ErrorContains(t, done.Err, "new addresses")

		n.Reconfigure(n.now, 2, []Member{{"a", "a:1"}, {"b", "alias:1"}, {"c", "typo:1"}})
		n.run(b, 6)
		require.EqualValues(t, 1, n.state.log.last())
	}
}

func TestEmptyAddressKeepsThePresentAddress(t *testing.T) {
	n, b := addressed(t)
	n.Reconfigure(n.now, 1, []Member{{ID: "a"}, {ID: "b"}})
	n.run(b, 6)
	n.receive("b", message{kind: kindAccepted, ballot: b, spans: []span{{1, 1}}})
	require.Equal(t, []Member{{"a", "a:1"}, {"b", "b:1"}}, n.Metrics().Members)
}

func TestMalformedAddressIsRejectedOnlyOnOwnTCP(t *testing.T) {
	for _, link := range []coterie.Transport{nil, transport.NewNetwork(transport.NetworkConfig{}).Join("a")} {
		n, err := Start(Config{
			ID: "a", Voters: map[coterie.NodeID]string{"a": "127.0.0.1:0"}, Transport: link, Dir: t.TempDir(), StateMachine: &swarmtest.Sum{},
		})
		require.NoError(t, err)
		err = n.Reconfigure(t.Context(), Member{"a", "no port here"})
		require.NoError(t, n.Close())
		require.Equal(t, link == nil, errors.Is(err, ErrInvalidChange), err)
	}
}

func TestRemovedAndRejectedNodesAreForgotten(t *testing.T) {
	n, b := addressed(t)
	rest := map[coterie.NodeID]string{"a": "a:1", "b": "b:1"}
	n.Reconfigure(n.now, 1, []Member{{ID: "a"}, {ID: "b"}})
	n.run(b, 6)
	for range 2 { // the configuration, then the slots until it decides
		n.receive("b", message{kind: kindAccepted, ballot: b, spans: []span{{1, n.state.log.last()}}})
	}
	n.receive("b", message{kind: kindAccepted, ballot: b, chosen: n.state.chosen})
	n.Reconfigure(n.now, 2, []Member{{ID: "a"}, {ID: "b"}, {"x", "x:1"}})
	n.run(b, 2)
	require.Len(t, n.addresses(), 4)
	n.run(b, 120)
	require.Equal(t, rest, n.addresses())

	n.Reconfigure(n.now, 3, []Member{{ID: "a"}, {ID: "b"}, {ID: "x"}})
	n.run(b, 2)
	require.Equal(t, "x:1", n.addresses()["x"], "a node that is added again without an address")

	// This node has missed that c was added again.
	n.receive("c", message{kind: kindAccept, ballot: Ballot{9, "c"}, first: n.state.chosen + 1000, chosen: n.state.chosen + 999})
	require.Equal(t, "c:1", n.addresses()["c"])
}
