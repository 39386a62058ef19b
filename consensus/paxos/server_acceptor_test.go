package paxos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
)

func TestVotesOfABatchGoOnlyToTheNewestLeader(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.step("b", acceptOf(leaderB, 1, "x"))
	responses := n.receive("c", acceptOf(Ballot{4, "c"}, 2, "y"))
	require.Len(t, responses, 1)
	require.Equal(t, []span{{2, 2}}, n.sentTo("c", kindAccepted)[0].spans)
}

func TestProposalIsChosenIfItsNoticeHasOvertakenIt(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", heartbeatOf(leaderB, 3))
	for _, slot := range []uint64{1, 3, 2} {
		n.receive("b", acceptOf(leaderB, slot, "x"))
	}
	require.EqualValues(t, 3, n.Metrics().Chosen)
	require.GreaterOrEqual(t, n.sleep(), electionTime, "the node has nothing to ask for")
}

func TestAcceptorVotesForAChosenValueInAHigherBallot(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", chosenOf(leaderB, 1, "x"))
	saved := len(n.journal)
	again := acceptOf(Ballot{4, "c"}, 1, "")
	again.body = appendOlder(nil, &consensus.Entry{Command: []byte("x")}, leaderB)
	for range 2 {
		require.Equal(t, []span{{1, 1}}, n.receive("c", again)[0].spans)
		require.Len(t, n.journal, saved+1, "one record holds the promise and the vote")
	}
}

func TestRepeatedMessagesAreNotSavedAgain(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	prepare, accept := message{kind: kindPrepare, ballot: leaderB, first: 1}, acceptOf(leaderB, 1, "x")
	learned := chosenOf(Ballot{4, "c"}, 1, "")
	learned.body = appendOlder(nil, &consensus.Entry{Command: []byte("x")}, leaderB)
	saved := len(n.journal)
	for range 2 {
		n.receive("b", prepare)
		n.receive("b", accept)
		n.receive("c", learned)
		require.Len(t, n.journal, saved+3)
	}
}

func TestOnlyAPhase1ThatMakesProgressDelaysTheNextBallot(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	delay := func(b Ballot, first uint64) time.Duration {
		n.after(beatTime)
		before := n.sleep()
		n.receive(b.Node, message{kind: kindPrepare, ballot: b, first: first})
		return n.sleep() - before
	}
	delay(leaderB, 10)
	require.Zero(t, delay(leaderB, 10))
	delay(Ballot{4, "c"}, 1)
	require.Equal(t, beatTime, delay(Ballot{4, "c"}, 2))
}

func TestPollOfANodeThatIsNotAheadCausesNoQuestion(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	for _, k := range []kind{kindPrepare, kindPromise} {
		n.receive("b", message{kind: k, poll: true, ballot: leaderB, first: 1})
		require.GreaterOrEqual(t, n.sleep(), electionTime, k)
	}
}

func TestMemberTellsItsLeaderHowFarItHasApplied(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", heartbeatOf(leaderB, 0))
	n.receive("b", chosenOf(leaderB, 1, "x", "y"))
	n.Applied(n.now, 1)
	require.EqualValues(t, 1, n.receive("b", message{kind: kindPrepare, poll: true, ballot: leaderB, first: 3, chosen: 2})[0].chosen)
}
