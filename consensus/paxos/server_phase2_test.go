package paxos

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
)

func TestVotesOfAFormerLeadershipDoNotCount(t *testing.T) {
	n := newLone(t, "a", "b", "c", "d", "e")
	n.wins("b", "c")
	n.submit("x")
	n.echo("b", span{1, 1})
	n.after(electionTime) // the leader resigns
	n.wins("c", "d")
	n.echo("c", span{1, 1})
	require.Zero(t, n.Metrics().Chosen)
	n.echo("d", span{1, 1})
	require.EqualValues(t, 1, n.Metrics().Chosen)
}

func TestAcceptorsGetAgainOnlyTheSlotsThatLackTheirVotes(t *testing.T) {
	n := newLone(t, "a", "b", "c", "d", "e")
	n.wins("b", "c")
	n.submit("x", "y", "z")
	n.echo("b", span{1, 1})
	n.echo("c", span{2, 2})
	n.after(beatTime)
	for _, id := range []coterie.NodeID{"b", "c", "d"} {
		n.echo(id) // the response to a heartbeat shows that the Accept has left the link
	}
	n.after(beatTime)
	for id, want := range map[coterie.NodeID]string{"b": "yz", "c": "xz", "d": "xyz", "e": ""} {
		var got []byte
		for _, m := range n.sentTo(id, kindAccept) {
			for _, e := range m.entries {
				got = append(got, e.Command...)
			}
		}
		require.Equal(t, want, string(got), id)
	}
	n.echo("d", span{1, 3})
	n.echo("e", span{1, 3})
	n.after(beatTime)
	require.Empty(t, n.state.lead.sent, "the leader keeps no list of chosen slots")
}

func TestCopyOfAnAcceptNeedsNewEvidence(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.wins("b")
	n.submit("x")
	n.after(beatTime)
	for _, responds := range []bool{true, false, false, true} {
		if responds {
			n.echo("b")
		}
		before := n.Metrics().Resent
		n.after(beatTime)
		require.Equal(t, responds, n.Metrics().Resent > before)
	}
}

// On a saturated link the responses are to rounds that began more than a timeout ago.
func TestLateResponsesKeepTheLeaderButGiveNoLease(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	ballot := n.wins("b")
	round := n.state.lead.round
	for range 3 * electionTime / beatTime {
		n.after(beatTime)
		n.receive("b", message{kind: kindAccepted, ballot: ballot, round: round})
	}
	require.NotNil(t, n.state.lead)
	require.False(t, n.state.lead.contact.Leased(n.state.now, electionTime, 0))
	n.after(electionTime)
	require.Nil(t, n.state.lead)
}

func TestLeaderSendsHeartbeatsOnlyWhenTheyAreNeeded(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	b := n.wins("b")
	n.now = n.now.Add(beatTime)
	n.Tick(n.now)
	n.submit("x")
	require.Len(t, n.sentTo("b", kindAccept), 1, "the proposal replaces the heartbeat")
	require.Equal(t, beatTime, n.sleep())

	n.echo("b", span{1, 1})
	n.after(beatTime / 8)
	require.EqualValues(t, 1, n.sentTo("c", kindAccept)[0].chosen, "the others soon hear of the chosen slot")

	n.after(beatTime / 2)
	n.receive("c", message{kind: kindPrepare, poll: true, ballot: Ballot{b.Round + 1, "c"}, first: 1})
	require.Len(t, n.sentTo("c", kindAccept), 1, "a node that polls has missed the heartbeats")
	require.Equal(t, beatTime/2, n.sleep(), "the periodic work stays due")
}

func TestLeaderGoesOnBehindTheSlotsThatItLearns(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.Alpha = 2
	n.boot()
	n.receive("b", acceptOf(Ballot{1, "b"}, 3, "never chosen"))
	b, previous := n.candidate("c"), Ballot{1, "c"}
	promise := message{kind: kindPromise, willing: true, ballot: b, first: 1, chosen: 3, count: 3}
	for _, command := range []string{"x", "y", "z"} {
		promise.body = appendChosenReport(promise.body, previous, command)
	}
	n.receive("c", promise)
	n.receive("c", chosenOf(previous, 1, "x", "y", "z"))
	require.True(t, n.Metrics().Leads, "slot 3 was beyond Alpha, so no proposal of this leader has lost")
	n.submit("next")
	require.EqualValues(t, 4, n.sentTo("c", kindAccept)[0].first)
}

// appendChosenReport appends a chosen slot to the body of a promise.
func appendChosenReport(body []byte, origin Ballot, command string) []byte {
	var l slotLog
	return l.appendReport(body, &slot{state: chosen, origin: l.ballotRef(origin)}, &consensus.Entry{Command: []byte(command)})
}

func TestPendingBytesEndWithTheCommitOrTheRejection(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	b := n.wins("b")
	n.submit("x", "yy")
	n.echo("b", span{1, 1})
	require.Equal(t, 2, n.Metrics().PendingBytes)
	n.Propose(n.now, 9, []byte("never sent"))
	n.receive("c", heartbeatOf(Ballot{b.Round + 1, "c"}, 1))
	require.Equal(t, 2, n.Metrics().PendingBytes)
}

func TestLeaderRejectsACommandThatIsTooLargeForAMember(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.settings = []greeting.Setting{greeting.Least("MaxCommandBytes", 4)}
	clear(n.friends)
	n.crash()
	n.wins("b")
	n.submit("four", "seven")
	rejected := emitted[consensus.Rejected](n.events)
	require.Len(t, rejected, 1)
	require.ErrorIs(t, rejected[0].Err, ErrTooLarge)
}
