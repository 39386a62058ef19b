package raft

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// written is a group whose leader a and follower b have ten writes that c, which is cut off, lacks.
func written(t *testing.T) *group {
	t.Helper()
	g := newGroup(t, 3, nil)
	a := g.elect("a")
	a.propose(100, "first")
	g.deliver()
	g.heartbeat("a")
	g.cut["c"] = true
	for i := range 10 {
		a.propose(uint64(i+1), fmt.Sprint(i))
		g.deliver()
	}
	g.heartbeat("a")
	require.Len(t, g.nodes["b"].applied, 11)
	return g
}

// requireRecovered checks that all nodes have the writes, and that each one counts again.
func requireRecovered(t *testing.T, g *group) {
	t.Helper()
	g.advance(20 * testTimeout)
	for _, id := range g.ids {
		require.Len(t, g.nodes[id].applied, 11, "%s", id)
		require.Zero(t, g.nodes[id].admission.ident.folder.lost, "%s", id)
	}
}

// TestWritesSurviveAWipedDisk: b loses its disk while c is away. c returns without the writes, and the leader a is cut off. b and
// c are a majority, but b must not make c the leader.
func TestWritesSurviveAWipedDisk(t *testing.T) {
	g := written(t)
	b := g.nodes["b"]
	b.wipe()
	b.crash()
	g.cut["a"], g.cut["c"] = true, false
	g.advance(20 * testTimeout)
	require.NotEqual(t, Leader, b.state.role)
	require.NotEqual(t, Leader, g.nodes["c"].state.role, "it has lost what was acknowledged")
	g.cut["a"] = false
	requireRecovered(t, g)
	lost := uint64(0)
	for _, n := range g.nodes {
		lost += n.state.metrics.LostDisks
	}
	require.Positive(t, lost, "Metrics report it")
}

// TestWipedDiskDoesNotCount: the leader commits nothing by the copy on a disk that was wiped, until another node has confirmed
// that nobody else can lead. The loss outlives a crash.
func TestWipedDiskDoesNotCount(t *testing.T) {
	g := written(t)
	a, b := g.nodes["a"], g.nodes["b"]
	b.wipe()
	b.crash()
	g.advance(3 * testTimeout / 4) // a is still the leader
	b.crash()
	require.NotZero(t, b.admission.ident.folder.lost)
	before := a.state.committed
	a.propose(50, "waits")
	g.deliver()
	g.heartbeat("a")
	require.Equal(t, before, a.state.committed)
	require.Equal(t, a.state.log.last(), b.state.log.last(), "it has a copy")
	require.Equal(t, []DiskLost{{"b"}, {"b"}}, find[DiskLost](a), "one for each start")
	g.cut["c"] = false
	g.advance(20 * testTimeout)
	require.Equal(t, "waits", a.applied[len(a.applied)-1])
	require.Equal(t, a.applied, b.applied)
	require.Zero(t, b.admission.ident.folder.lost)
}

// TestOlderCopyIsRecognised: the folder of b is put back to what it was before its last start. Its peers have met a later
// incarnation.
func TestOlderCopyIsRecognised(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.elect("a")
	g.heartbeat("a")
	b := g.nodes["b"]
	backup := slices.Clone(b.journal)
	b.crash()
	g.advance(testTimeout)
	g.cut["c"] = true
	a := g.nodes["a"]
	for i := range 11 {
		a.propose(uint64(i+1), fmt.Sprint(i))
		g.deliver()
	}
	b.journal = backup
	b.crash()
	g.greet()
	require.NotZero(t, b.admission.ident.folder.lost)
	require.EqualValues(t, 1, b.state.metrics.DiskLosses)
	g.cut["a"], g.cut["c"] = true, false
	g.advance(20 * testTimeout)
	require.NotEqual(t, Leader, g.nodes["c"].state.role)
	g.cut["a"] = false
	requireRecovered(t, g)
}

// TestCopyOfARunningNodeIsRecognised: the copy is of the same incarnation, so only the leader knows that b had more.
func TestCopyOfARunningNodeIsRecognised(t *testing.T) {
	g := newGroup(t, 3, nil)
	a := g.elect("a")
	g.heartbeat("a")
	b := g.nodes["b"]
	backup := slices.Clone(b.journal)
	for i := range 11 {
		a.propose(uint64(i+1), fmt.Sprint(i))
		g.deliver()
	}
	g.heartbeat("a")
	b.journal = backup
	b.crash()
	g.heartbeat("a")
	g.heartbeat("a")
	require.EqualValues(t, 1, b.state.metrics.DiskLosses)
	requireRecovered(t, g)
}

// TestOldNodeFromAnOlderCopyCatchesUp: a leader must not take the refusals of a node of release 1 for late ones for ever.
func TestOldNodeFromAnOlderCopyCatchesUp(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.released()
	a := g.elect("a")
	b := g.nodes["b"]
	backup := slices.Clone(b.journal)
	for i := range 11 {
		a.propose(uint64(i+1), fmt.Sprint(i))
		g.deliver()
	}
	g.heartbeat("a")
	b.journal = backup
	b.crash()
	b.admission.ident.legacy = true
	requireRecovered(t, g)
}

// TestTwoNodesBearAWipedDisk: the other node is no majority. Its word is enough, also after it has restarted.
func TestTwoNodesBearAWipedDisk(t *testing.T) {
	for _, restart := range []bool{false, true} {
		g := newGroup(t, 2, nil)
		a := g.elect("a")
		for i := range 11 {
			a.propose(uint64(i+1), fmt.Sprint(i))
			g.deliver()
		}
		b := g.nodes["b"]
		b.wipe()
		b.crash()
		if restart {
			a.crash()
		}
		requireRecovered(t, g)
		a.propose(50, "more")
		b.propose(50, "more")
		g.deliver()
		g.advance(testTimeout)
		require.Equal(t, "more", b.applied[len(b.applied)-1])
	}
}

// TestLateAnswersOfALostDisk: what b said before it lost its disk, and while it recovered, arrives again and again.
func TestLateAnswersOfALostDisk(t *testing.T) {
	g := written(t)
	var late []mail
	g.lose = func(m mail) bool {
		if m.from == "b" && m.kind() == kindAppendReply {
			late = append(late, m)
		}
		return false
	}
	a, b := g.nodes["a"], g.nodes["b"]
	a.propose(20, "one more")
	g.deliver()
	b.wipe()
	b.crash()
	g.cut["c"] = false
	g.advance(2 * testTimeout)
	require.Zero(t, b.admission.ident.folder.lost)
	g.lose = nil
	require.NotEmpty(t, late)
	for _, m := range late {
		require.NoError(t, a.Step(g.now, "b", m.payload))
		a.ready()
	}
	a.propose(21, "and more")
	g.cut["c"] = true
	g.deliver()
	g.advance(testTimeout)
	require.Equal(t, "and more", b.applied[len(b.applied)-1], "b counts")
	require.Equal(t, Leader, a.state.role)
}

// TestNewClusterFormsWithoutOneNode, and the last one is taken when it comes, also in the place of another one then.
func TestNewClusterFormsWithoutOneNode(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.cut["c"] = true
	a := g.elect("a")
	a.propose(1, "x")
	g.deliver()
	require.Equal(t, []string{"x"}, a.applied)
	g.cut["c"] = false
	g.advance(testTimeout)
	require.Zero(t, g.nodes["c"].admission.ident.folder.lost)
	g.cut["b"] = true
	a.propose(2, "y")
	g.deliver()
	g.advance(testTimeout)
	require.Equal(t, []string{"x", "y"}, g.nodes["c"].applied)
}

// TestLostDisksOfMostNodesAreNotHealed: two of three have forgotten everything. They must not decide what the third one has.
func TestLostDisksOfMostNodesAreNotHealed(t *testing.T) {
	g := written(t)
	g.cut["c"] = false
	g.advance(testTimeout)
	for _, id := range []coterie.NodeID{"b", "c"} {
		g.nodes[id].wipe()
		g.nodes[id].crash()
	}
	g.advance(20 * testTimeout)
	require.Len(t, g.nodes["a"].applied, 11)
	require.NotZero(t, g.nodes["b"].admission.ident.folder.lost)
	require.NotZero(t, g.nodes["c"].admission.ident.folder.lost)
}

// A pre-vote promises nothing: c grants one to b, and then wins the term itself with the vote of a, which is wiped.
func TestPreVoteDoesNotBackTheVoteOfALostDisk(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	g.cut["b"] = true
	c := g.elect("c")
	b.tick(0)
	require.Equal(t, PreCandidate, b.state.role)
	g.mail = nil
	a.wipe()
	a.crash()
	g.cut = map[coterie.NodeID]bool{"c": true}
	b.hear("c", message{kind: kindVoteReply, term: c.state.term, pre: true})
	g.deliver()
	require.Equal(t, c.state.term, b.state.term)
	require.Equal(t, Candidate, b.state.role, "c leads this term")
}
