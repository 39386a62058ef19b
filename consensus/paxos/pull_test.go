package paxos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestLaggardPrefersToAskTheLeader(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("c", message{kind: kindRefused, ballot: leaderB, chosen: 9})
	n.receive("b", heartbeatOf(leaderB, 9))
	n.after(n.sleep())
	require.Len(t, n.sentTo("b", kindLearn), 1)
}

func TestLaggardWaitsTwoRoundTripsUnlessAnAnswerIsMissing(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", heartbeatOf(leaderB, 9))
	n.after(n.sleep())
	n.now = n.now.Add(90 * time.Millisecond)
	n.receive("b", chosenOf(leaderB, 1, "x"))
	require.Equal(t, 180*time.Millisecond, n.sleep())
	n.receive("b", chosenOf(leaderB, 3))
	require.Equal(t, 180*time.Millisecond, n.sleep(), "an empty run shows no gap")
	n.receive("b", chosenOf(leaderB, 3, "z"))
	require.Equal(t, beatTime/4, n.sleep())
}

func TestNodeOfRelease1IsAskedForOneAnswerAtATime(t *testing.T) {
	for silent, extraAnswers := range map[coterie.NodeID]uint64{"b": 0, "c": 1} {
		n := newLone(t, "a", "b", "c")
		n.silent = silent
		n.legacy()
		n.receive("b", heartbeatOf(leaderB, 9))
		n.after(n.sleep())
		n.receive("b", chosenOf(leaderB, 2, "y"))
		require.Equal(t, extraAnswers, n.sentTo("b", kindLearn)[0].extraAnswers)
	}
}

func TestAnswerCarriesOneCommandOfAnySize(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.MaxMessageBytes = 2
	n.boot()
	n.receive("b", chosenOf(leaderB, 1, "long", "x"))
	require.Equal(t, 1, n.receive("c", message{kind: kindLearn, first: 1})[0].count)
	n.step("a", message{kind: kindLearn, first: 1})
	require.Empty(t, n.Ready().Send, "a node does not answer itself")
}

func TestNodeOutsideTheClusterAsksAllMembersUnlessItIsLearning(t *testing.T) {
	for through, questions := range map[uint64]int{1: 1, 9: 0} {
		n := newLone(t, "a", "b", "c")
		n.journal[0] = encoded(message{kind: kindBase, confs: []savedConf{{0, membersOf("b", "c")}}})
		n.crash()
		n.after(n.sleep() - time.Millisecond)
		n.receive("b", message{kind: kindRefused, ballot: leaderB, chosen: through})
		n.receive("b", chosenOf(leaderB, 1, "x"))
		n.after(time.Millisecond)
		require.Len(t, n.sentTo("c", kindLearn), questions)
		require.Empty(t, emitted[Unsure](n.events))
	}
}
