package raft

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// These tests combine a lost disk or an absent node with a membership change, a crash or a late message.

func removal(id coterie.NodeID) Change { return Change{Remove: []coterie.NodeID{id}} }

func TestPromotionNeedsAMajorityOfTheCurrentVoters(t *testing.T) {
	g, a, _ := settled(t, 2, nil)
	g.joiner("c")
	a.change(Change{Set: []Member{{ID: "c", Role: Learner}}})
	g.advance(testTimeout)
	g.cut["b"] = true
	a.Disconnected(g.now, "b")
	a.Promote(g.now, 1, "c")
	require.Error(t, a.await(1))
	require.Equal(t, "a b c(learner)", a.state.conf.String())
}

func TestSlowStateMachineOfALeavingVoterDelaysNoChange(t *testing.T) {
	g, a, _ := settled(t, 4, nil)
	g.nodes["c"].lazy = true
	g.nodes["d"].lazy = true
	a.write("x")
	g.advance(3 * testTimeout)
	a.change(removal("d"))
}

func TestLeaderRemovesOnlyARunningVoterOfTwo(t *testing.T) {
	g, a, b := settled(t, 2, nil)
	a.write("x")
	g.cut["b"] = true
	a.Reconfigure(g.now, 1, removal("b"))
	require.Error(t, a.await(1))

	g.cut["b"] = false
	a.restartWiped()
	g.advance(20 * testTimeout)
	require.Equal(t, []string{"x"}, a.applied)
	b.change(removal("a"))
	require.Equal(t, "b", b.state.conf.String())
}

func TestLostSecondVoterIsRemovedByARecovery(t *testing.T) {
	g, a, _ := settled(t, 2, nil)
	a.write("x")
	g.cut["b"] = true
	a.Disconnected(g.now, "b")
	a.Reconfigure(g.now, 1, removal("b"))
	require.Error(t, a.await(1))
	g.advance(5 * testTimeout)
	a.UnsafeRecover(g.now, 2, []coterie.NodeID{"a"})
	require.NoError(t, a.await(2))
	a.write("y")
	require.Equal(t, []string{"x", "y"}, a.applied)
}

// A leader of release 7 removes the other of two voters in a single step.
func TestRemovedVoterOfTwoDoesNotLeadWithAWipedNode(t *testing.T) {
	g, a, b := settled(t, 2, nil)
	g.cut["b"] = true
	a.server.appendMembers(new(cluster(a.admission.ident.group(), "a")))
	a.write("x")
	g.advance(10 * testTimeout)
	g.cut["b"] = false
	g.advance(3 * testTimeout)
	require.Equal(t, "a b", b.state.conf.String())

	a.restartWiped()
	g.advance(20 * testTimeout)
	require.Zero(t, b.state.metrics.Elections, "b would lead without x")
}

// The notice names no index, so b cannot tell it from the notice of a second removal.
func TestLateNoticeOfARemovalEndsWithARestart(t *testing.T) {
	g, a, b := settled(t, 2, nil)
	a.write("x")
	notice := message{kind: kindIntroduce, term: a.state.term, members: cluster(b.admission.ident.group(), "a")}
	b.hear("a", notice)
	a.restartWiped()
	g.advance(20 * testTimeout)
	require.Zero(t, b.state.metrics.Elections)

	b.crash()
	b.boot()
	g.advance(20 * testTimeout)
	require.Equal(t, Leader, b.state.role)
	g.requireEverywhere("x")
}

func TestJointConfigurationHasOneAddressOfAMember(t *testing.T) {
	next := cluster(1, "a", "b")
	next.Members[1].Address = "new:1"
	require.Equal(t, "new:1", cluster(1, "a", "b", "c").stepTo(next).Outgoing[1].Address)
}

// The restart resets the commit index of b. The removed voters must not be needed again.
func TestClusterThatShrankToTwoSurvivesAWipe(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	a.write("x")
	g.heartbeat("a")
	b.snapshot()
	a.change(removal("c"))
	g.cut["c"] = true
	b.crash()
	a.wipe()
	a.crash()
	g.advance(20 * testTimeout)
	require.Equal(t, []string{"x"}, a.applied)
}

// The same holds for a stored single step, if the journal shows its commit. Otherwise the previous voters may have gone on.
func TestSingleStepNeedsThePreviousVotersUntilItIsCommitted(t *testing.T) {
	for _, committed := range []bool{true, false} {
		g, a, b := settled(t, 3, nil)
		g.cut["c"] = true
		g.cut["b"] = !committed
		a.removeInOneStep("c")
		g.deliver()
		a.write("x")
		g.cut["b"] = false
		a.crash()
		b.wipe()
		b.crash()
		g.advance(20 * testTimeout)
		require.Equal(t, committed, a.state.role == Leader)
	}
}

func TestLostDiskWithALongerLogElectsItsPartner(t *testing.T) {
	g, a, b := settled(t, 2, nil)
	a.write("x")
	g.cut["b"] = true
	a.write("not acknowledged")
	backup := slices.Clone(a.journal)
	g.cut["b"] = false
	a.crash()
	g.sendHandshake()
	a.journal = backup
	a.crash()
	g.advance(20 * testTimeout)
	require.Equal(t, Leader, b.state.role)
	require.Equal(t, []string{"x"}, a.applied)
}

func TestAbstentionsExtendACampaignOnce(t *testing.T) {
	_, _, b := settled(t, 2, nil)
	abstention := message{kind: kindVoteReply, term: 1, pre: true, rejected: true, lost: emptyDisk}
	b.tick(2 * testTimeout)
	for range 10 {
		b.hear("a", abstention)
		b.tick(testTimeout / 2)
	}
	require.Greater(t, b.state.metrics.PreCampaigns, uint64(1))
}

func TestPausedCandidateAsksForNoBackedVote(t *testing.T) {
	g, _, b := settled(t, 2, nil)
	b.server.becomeCandidate(true)
	b.ready()
	g.cut["a"] = true
	g.deliver()
	g.now = g.now.Add(10 * testTimeout)
	b.hear("a", message{kind: kindVoteReply, term: 2, rejected: true, lost: emptyDisk})
	require.Empty(t, g.take(kindVote, "a"))
}

func TestLateMarkOfAPreviousDiskIsCorrected(t *testing.T) {
	g, a, _ := settled(t, 2, nil)
	a.hear("b", message{kind: kindAppendReply, term: 1, configIndex: 1, round: 1, lost: 7})
	a.write("x")
	g.advance(testTimeout / 2)
	require.Equal(t, []string{"x"}, a.applied)
}

func TestCompactedMatchIsVerifiedByItsIndex(t *testing.T) {
	_, _, b := settled(t, 3, nil)
	b.hear("a", message{kind: kindVerifyMatch, term: 1, matchIndex: 1})
	require.Zero(t, b.state.metrics.DiskLosses)
	b.hear("a", message{kind: kindVerifyMatch, term: 1, matchIndex: 2})
	require.EqualValues(t, 1, b.state.metrics.DiskLosses)
}

func TestCrashCannotSeparateTheEndOfALossFromItsProof(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	b.wipe()
	b.crash()
	proofs := g.intercept(ofKind(kindDiskRestored))
	g.advance(testTimeout)
	b.hung = true
	require.NoError(t, b.Step(g.now, "a", (*proofs)[0].payload))
	b.ready()
	b.journal = append(b.journal, b.stuck[0].Save[0])
	b.crash()
	require.Zero(t, b.admission.diskLoss())
	require.NotZero(t, b.admission.peers.Proved())
}

func TestWitnessGetsPastItsOwnRemoval(t *testing.T) {
	for _, wiped := range []bool{true, false} {
		t.Run(fmt.Sprintf("wiped=%t", wiped), func(t *testing.T) {
			g, a, _ := settled(t, 2, func(c *Config) { c.MaxMessageBytes, c.MaxInflightMessages = 1, 1 })
			w := g.joiner("w")
			add := Change{Set: []Member{{ID: "w", Role: Witness}}}
			a.change(add)
			g.advance(testTimeout)
			a.change(removal("w"))
			g.advance(5 * testTimeout)
			if wiped {
				w.wipe()
				w.crash()
			}
			a.write("x", "y")
			a.change(add)
			g.advance(5 * testTimeout)
			g.cut["b"] = true
			g.advance(testTimeout) // the witness waits for b until then
			a.write("z")
			require.Equal(t, []string{"x", "y", "z"}, a.applied)
		})
	}
}

func TestNodeThatCannotLeadForgetsASilentLeader(t *testing.T) {
	for _, role := range []Role{Learner, Witness} {
		t.Run(role.String(), func(t *testing.T) {
			g, a, _ := settled(t, 2, nil)
			c := g.joiner("c")
			a.change(Change{Set: []Member{{ID: "c", Role: role}}})
			for range 2 {
				g.cut["c"] = false
				g.advance(5 * testTimeout)
				require.EqualValues(t, "a", c.Metrics().Leader)
				g.cut["c"] = true
				g.advance(2 * testTimeout)
				require.Empty(t, c.Metrics().Leader)
			}
			require.Zero(t, c.state.metrics.PreCampaigns)
		})
	}
}

// Node c has a log without an identity. It gets a snapshot with the identity, and restarts before it has joined under that identity.
func TestSnapshotKeepsTheIdentityOnADiskWithoutOne(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.dropIdentity()
	g.lose = func(x mail) bool { return x.to == "c" }
	a, c := g.elect("a"), g.nodes["c"]
	a.write("x")
	require.Zero(t, c.state.conf.Identity)
	g.advance(10 * testTimeout)
	a.snapshot()
	g.lose = func(x mail) bool { return x.to == "c" && c.state.metrics.Installs > 0 }
	g.advance(2 * testTimeout)
	require.NotZero(t, c.state.conf.Identity)
	c.crash()
	require.Equal(t, a.state.conf.Identity, c.state.conf.Identity)
}

// Node a restarts before its removal is committed, leads once more, and proves the wiped c.
func TestProofOfALeavingLeaderBringsTheIdentity(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	c := g.nodes["c"]
	a.Reconfigure(g.now, 1, removal("a"))
	a.ready()
	for a.state.conf.Joint() {
		g.deliverOnce()
	}
	g.mail = nil
	a.crash()
	b.crash()
	c.wipe()
	c.crash()
	g.advance(20 * testTimeout)
	require.Zero(t, c.admission.diskLoss())
	require.Zero(t, c.state.metrics.DiskLosses)
}

// The log of b shows c as a witness, so the new disk of c needs a snapshot. The restarted b can commit nothing without c.
func TestWipedVoterOfTwoWasOnceAWitness(t *testing.T) {
	g, a, b := settled(t, 2, nil)
	c := g.joiner("c")
	a.write("x")
	a.change(Change{Set: []Member{{ID: "c", Role: Witness}}})
	a.change(removal("c"))
	g.advance(5 * testTimeout)
	c.restartWiped()
	a.change(Change{Set: []Member{{ID: "c"}}})
	a.change(removal("a"))
	b.crash()
	c.restartWiped()
	g.advance(20 * testTimeout)
	require.Equal(t, []string{"x"}, c.applied)
}
