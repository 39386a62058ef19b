package paxos

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

func stepDownOf(ballot Ballot, turn uint64) message {
	return message{kind: kindReadReply, ballot: ballot, question: stepDownQuestion, epoch: turn}
}

// wouldElect reports whether the node would promise a higher ballot to c.
func (n *lone) wouldElect() bool {
	n.receive("c", message{kind: kindPrepare, poll: true, ballot: Ballot{9, "c"}, first: 1})
	return n.sentTo("c", kindPromise)[0].willing
}

func TestStepDownEndsTheLeaseBeforeTheNotices(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.LeaseReads = true
	n.boot()
	ballot := n.wins("b")
	n.echo("c")
	require.True(t, n.reads())

	require.True(t, n.StepDown(n.now))
	require.False(t, n.reads())
	for turn, id := range []coterie.NodeID{"c", "b"} {
		notice := n.sentTo(id, kindReadReply)[0]
		require.True(t, notice.isStepDown())
		require.Equal(t, ballot, notice.ballot)
		require.EqualValues(t, turn, notice.epoch)
	}
}

func TestStepDownNoticesAreRepeatedUntilALeaderIsKnown(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	ballot := n.wins("b")
	require.True(t, n.StepDown(n.now))
	n.sent = nil
	n.ready()
	first := n.sentTo("c", kindReadReply)
	n.after(electionTime / 32)
	again := n.sentTo("c", kindReadReply)
	require.Len(t, again, 1)
	require.Equal(t, first[0].epoch, again[0].epoch)

	n.receive("b", heartbeatOf(Ballot{ballot.Round + 1, "b"}, 0))
	n.after(electionTime / 2)
	require.Empty(t, n.sentTo("c", kindReadReply))
}

func TestOnlyTheNoticeOfThePromisedBallotEndsAPromise(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", heartbeatOf(leaderB, 0))
	n.receive("b", stepDownOf(Ballot{2, "b"}, 0))
	require.False(t, n.wouldElect(), "an earlier ballot")
	n.receive("c", stepDownOf(leaderB, 0))
	require.False(t, n.wouldElect(), "another sender")
	n.receive("b", message{kind: kindReadReply, ballot: leaderB})
	require.False(t, n.wouldElect(), "b has rejected a request for the horizon while it was a candidate")

	n.receive("b", stepDownOf(leaderB, 1))
	n.receive("b", heartbeatOf(leaderB, 0)) // it was overtaken
	require.True(t, n.wouldElect())
	require.Equal(t, electionTime/10, n.sleep())

	n.after(electionTime / 10)
	n.receive("b", stepDownOf(leaderB, 1))
	require.NotNil(t, n.state.candidacy, "a repeated notice ends no campaign")
}

func TestFollowerWaitsOutALeaseUnlessTheHandshakeRulesItOut(t *testing.T) {
	follow := func(settings ...greeting.Setting) *lone {
		n := newLone(t, "a", "b", "c")
		n.settings = settings
		clear(n.friends)
		n.boot()
		n.receive("b", heartbeatOf(leaderB, 0))
		n.Disconnected(n.now, "c")
		require.False(t, n.wouldElect(), "c is not the leader")
		n.Disconnected(n.now, "b")
		return n
	}
	n := follow() // the leader may have LeaseReads
	require.False(t, n.wouldElect())
	require.GreaterOrEqual(t, n.sleep(), electionTime)

	n = follow(greeting.Least(leaseless, 1))
	require.True(t, n.wouldElect())
	require.Equal(t, electionTime/10, n.sleep())
	n.receive("b", heartbeatOf(leaderB, 0))
	require.False(t, n.wouldElect(), "the alarm was false")
	require.GreaterOrEqual(t, n.sleep(), electionTime)
}

func TestFollowerThatCatchesUpCampaignsLast(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", heartbeatOf(leaderB, 100))
	n.receive("b", stepDownOf(leaderB, 0))
	n.after(2 * electionTime / 10)
	require.Zero(t, n.Metrics().Polls)
	n.after(electionTime / 10)
	require.EqualValues(t, 1, n.Metrics().Polls)
}
