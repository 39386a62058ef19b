package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestOnlyANamedVoterTakesANewIdentity(t *testing.T) {
	_, _, b := settled(t, 3, nil)
	previous, records := b.admission.ident.group(), len(b.journal)
	asLearner := cluster(7, "a", "b")
	asLearner.Members[1].Role = Learner
	for _, members := range []Membership{cluster(7, "a"), asLearner, cluster(0, "a", "b"), cluster(previous, "a", "b")} {
		b.hear("a", message{kind: kindIntroduce, term: 1, members: members})
		require.Equal(t, previous, b.admission.ident.group(), members)
		require.Len(t, b.journal, records, members)
	}
	b.hear("a", message{kind: kindIntroduce, term: 1, members: cluster(7, "a", "b")})
	require.EqualValues(t, 7, b.admission.ident.group())

	b = newGroup(t, 3, nil).nodes["b"]
	b.hear("a", message{kind: kindIntroduce, term: 1, members: cluster(7, "a", "b")})
	require.Zero(t, b.admission.ident.group(), "an empty node was not a voter of the previous cluster")
}

func TestLateResponseToASurveyDeposesNoLeader(t *testing.T) {
	_, a, _ := settled(t, 3, nil)
	a.hear("b", message{kind: kindSurveyReply, term: 2})
	require.Equal(t, Leader, a.Metrics().Role)
}

func TestQuietLeaderWithAMajorityRejectsARecovery(t *testing.T) {
	g, a, _ := settled(t, 3, quiesceAfter(testTimeout))
	g.advance(5 * testTimeout)
	a.tick(testTimeout)
	require.ErrorIs(t, a.recover(1, "a", "b"), ErrBusy)
}

func TestLastDiskCountsAfterARecovery(t *testing.T) {
	g, b, _ := recoveringDisk(t)
	g.cut["b"] = true
	require.NoError(t, b.recover(1, "b"))
	require.False(t, b.Metrics().DiskLost)
	g.advance(testTimeout)
	b.write("x")
	require.Equal(t, []string{"x"}, b.applied)
	require.Zero(t, b.Metrics().PendingBytes)
}

func TestRecoveringNodeWithDataKeepsItsClusterAfterARecovery(t *testing.T) {
	g, b, _ := recoveringDisk(t)
	a, previous := g.nodes["a"], b.admission.ident.group()
	g.cut["a"] = true
	g.advance(3 * testTimeout)
	require.NoError(t, a.recover(1, "a"))
	g.cut["a"] = false
	a.change(Change{Set: []Member{{ID: "b", Role: Learner}}})
	g.advance(3 * testTimeout)
	require.Equal(t, previous, b.admission.ident.group())
}

func TestResponseFromAnUnknownClusterIsSilence(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		g, a, _ := bereft(t)
		g.advance(3 * testTimeout)
		if recovered {
			require.NoError(t, a.recover(1, "a", "b"))
		}
		g.cut["b"] = true
		g.advance(3 * testTimeout)
		a.UnsafeRecover(g.now, 2, []coterie.NodeID{"a", "b"})
		a.hear("b", message{kind: kindSurveyReply, modern: true, group: 7})
		require.ErrorIs(t, a.await(2), coterie.ErrNoQuorum)
	}
}

// deciding returns a node that has drawn a new identity for itself and b. The messages that lost matches do not arrive.
func deciding(t *testing.T, lost func(mail) bool) (g *group, a, b *member) {
	t.Helper()
	g, a, b = bereft(t)
	g.advance(3 * testTimeout)
	previous := a.admission.ident.group()
	g.lose = lost
	a.UnsafeRecover(g.now, 1, []coterie.NodeID{"a", "b"})
	g.advance(recoveryGrace * testTimeout)
	require.NotEqual(t, previous, a.admission.ident.group())
	return g, a, b
}

func TestVoterThatShowsANewerLogLateGetsNoIdentity(t *testing.T) {
	for _, witness := range []bool{false, true} {
		g, a, b := deciding(t, ofKind(kindIntroduce))
		a.hear("b", message{kind: kindSurveyReply, term: 1, lastIndex: 99, lastTerm: 1, witness: witness})
		require.Empty(t, g.take(kindIntroduce, "b"))
		err := a.await(1)
		require.ErrorContains(t, err, "the log of b ends with entry 99")
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NotErrorIs(t, err, ErrInvalidChange, "the node has changed")
		require.NotEqual(t, a.admission.ident.group(), b.admission.ident.group())
	}
}

func TestDecidedRecoverySendsNoNeedlessMessage(t *testing.T) {
	g, a, b := deciding(t, func(x mail) bool { return x.kind() == kindVote && !x.decode().pre })
	require.Equal(t, a.admission.ident.group(), b.admission.ident.group())
	a.tick(testTimeout / 4)
	require.Zero(t, g.count(kindVote, "c"), "c is not a member")
	require.Empty(t, g.take(kindIntroduce, "b"), "b has answered, so it has the address")
	for _, group := range []uint64{b.admission.ident.group(), 0} {
		a.hear("b", message{kind: kindSurveyReply, modern: true, group: group})
		require.Empty(t, g.take(kindIntroduce, "b"), "b is not in the previous cluster")
	}
}

func TestSurveyAsksInTheNameOfTheDirectoryAndOfTheLog(t *testing.T) {
	g := newGroup(t, 3, nil)
	b := g.nodes["b"]
	survey := func() (groups []uint64) {
		b.crash()
		g.mail = nil
		b.UnsafeRecover(g.now, 1, []coterie.NodeID{"a", "b"})
		b.ready()
		require.Zero(t, g.count(kindIntroduce, "a"), "no committed configuration of this cluster gives the addresses")
		for _, m := range g.take(kindVote, "a") {
			groups = append(groups, m.group)
		}
		b.crash()
		return groups
	}
	require.Equal(t, []uint64{0}, survey())
	leader := message{kind: kindAppend, modern: true, group: 7, term: 1, configIndex: 1}
	b.hear("a", carrying(leader, entryOf(cluster(7, "a", "b", "c"))))
	require.Equal(t, []uint64{0, 7}, survey())
	leader.group, leader.commit = 8, 1
	b.hear("a", leader)
	require.Equal(t, []uint64{8, 7}, survey())
}
