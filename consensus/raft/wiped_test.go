package raft

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// requireOneLeaderPerTerm looks at all terms that a node has led.
func requireOneLeaderPerTerm(g *group) {
	g.t.Helper()
	leaders := map[uint64]coterie.NodeID{}
	for _, id := range g.ids {
		for _, e := range find[consensus.Leader](g.nodes[id]) {
			if e.ID == id {
				require.Contains(g.t, []coterie.NodeID{"", id}, leaders[e.Term], "term %d", e.Term)
				leaders[e.Term] = id
			}
		}
	}
}

// Up to half of the voters lose their disks, the leader among them. With an even number, the election needs their backed votes.
func TestSoundHalfElectsALeader(t *testing.T) {
	for _, n := range []int{2, 3, 4, 5} {
		for _, wiped := range []bool{true, false} {
			t.Run(fmt.Sprintf("voters=%d/wiped=%t", n, wiped), func(t *testing.T) {
				g, a, _ := settled(t, n, nil)
				copies := map[coterie.NodeID][][]byte{}
				for _, id := range g.ids[:n/2] {
					if !wiped {
						copies[id] = slices.Clone(g.nodes[id].journal)
					}
					g.nodes[id].crash()
				}
				g.elect("a")
				a.write("x")
				for _, id := range g.ids[:n/2] {
					g.nodes[id].journal = copies[id]
					g.nodes[id].crash()
				}
				g.advance(20 * testTimeout)
				requireOneLeaderPerTerm(g)
				for id, node := range g.nodes {
					require.Equal(t, []string{"x"}, node.applied, "%s", id)
					require.Zero(t, node.admission.diskLoss(), "%s", id)
				}
			})
		}
	}
}

// The majority needs the pre-vote of a node that returns with an earlier term (canonical/raft#279).
func TestVoterWithAnEarlierTermCompletesTheMajority(t *testing.T) {
	g, _, b := settled(t, 4, nil)
	g.cut["b"] = true
	g.elect("c").write("x")
	b.crash()
	g.cut = map[coterie.NodeID]bool{"c": true}
	g.advance(10 * testTimeout)
	require.Equal(t, []string{"x"}, b.applied)
}

// A node on an older copy learns of its loss during its campaign. It must not count its own vote any more.
func TestLostDiskEndsTheCampaign(t *testing.T) {
	for _, phase := range []State{PreCandidate, Candidate} {
		t.Run(phase.String(), func(t *testing.T) {
			g, a, b := settled(t, 3, nil)
			backup := slices.Clone(a.journal)
			g.cut["b"] = true
			a.crash()
			c := g.elect("c")
			c.write("acknowledged")
			require.Equal(t, []string{"acknowledged"}, c.applied)

			a.journal = backup
			a.crash()
			late := slices.DeleteFunc(slices.Clone(g.hello), func(x mail) bool { return x.to != "c" })
			g.cut = map[coterie.NodeID]bool{"c": true}
			g.greet()
			a.tick(2 * testTimeout)
			for i := 0; i < 5 && a.state.role != phase; i++ {
				g.deliverOnce()
			}
			require.Equal(t, phase, a.state.role)

			g.cut["c"] = false
			g.hello = append(g.hello, late...)
			g.greet()
			require.EqualValues(t, 1, a.state.metrics.DiskLosses, "c has told a of its loss")
			g.cut["c"] = true
			term := c.state.term
			g.deliver()
			require.Zero(t, a.state.metrics.Elections, "a has won term %d, which c has led", term)
			g.advance(5 * testTimeout)
			g.cut["c"] = false
			require.NotPanics(t, func() { g.advance(20 * testTimeout) })
			require.Equal(t, []string{"acknowledged"}, b.applied)
		})
	}
}

// The word that restores b is lost once, and an answer from before the wipe arrives. The leader must not take it for the confirmation.
func TestLateAnswerDoesNotEndALoss(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	late := g.intercept(func(x mail) bool { return x.from == "b" && x.kind() == kindAppendReply })
	a.write("x")
	b.wipe()
	b.crash()
	restored := g.intercept(ofKind(kindDiskRestored))
	for i := 0; i < 20 && len(*restored) == 0; i++ {
		g.heartbeat("a")
	}
	require.NotEmpty(t, *restored)
	g.lose = nil
	g.mail = append(g.mail, (*late)[0])
	g.deliver()
	g.advance(50 * testTimeout)
	require.Zero(t, b.admission.diskLoss(), "b never counts again, and the leader has reported %v", find[DiskRestored](a))
}
