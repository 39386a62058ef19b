package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestSenselessChangeIsRefused(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	a.Reconfigure(g.now, 1, Change{Set: []Member{{Role: Learner}}})
	a.Reconfigure(g.now, 2, Change{Set: []Member{{ID: "d", Role: Witness + 1}}})
	a.Promote(g.now, 3, "b")
	for id := range uint64(3) {
		require.ErrorIs(t, a.await(id+1), ErrInvalidChange)
	}
}

func TestOnlyAPlainRemovalWithdrawsANewVoter(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	a.Reconfigure(g.now, 1, Change{Set: []Member{{ID: "d"}}})
	a.Reconfigure(g.now, 2, Change{})
	a.Reconfigure(g.now, 3, Change{Set: []Member{{ID: "e"}}, Remove: []coterie.NodeID{"d"}})
	a.ready()
	require.Equal(t, []Done{{ID: 2, Err: ErrBusy}, {ID: 3, Err: ErrBusy}}, find[Done](a))
}

func TestNothingFollowsAnUncommittedConfiguration(t *testing.T) {
	for name, change := range map[string]Change{
		"the withdrawal of a silent voter": {Set: []Member{{ID: "d"}}},
		"the departure of a member":        {Remove: []coterie.NodeID{"c"}},
	} {
		g, a, _ := settled(t, 3, nil)
		g.lose, g.cut["c"] = carriesEntries, true
		a.Reconfigure(g.now, 1, change)
		g.advance(6 * testTimeout)
		require.Equal(t, Leader, a.Metrics().Role, name)
		require.EqualValues(t, 2, a.Metrics().LastIndex, name)
		require.Empty(t, find[Departed](a), name)
	}
}

func TestSilentLearnerHoldsNoChangeUp(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	a.change(Change{Set: []Member{{ID: "d", Role: Learner}}})
	g.cut["c"] = true
	a.change(Change{Remove: []coterie.NodeID{"c"}})
	g.advance(5 * testTimeout)
	require.Equal(t, []MemberLost{{ID: "d"}}, find[MemberLost](a), "c is not a member")
}

func TestVoterIsNotPromoted(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	a.change(Change{Set: []Member{{ID: "b", AutoPromote: true}}})
	g.advance(testTimeout)
	require.Zero(t, a.Metrics().Promotions)
}

func TestChangeStaysTheCallers(t *testing.T) {
	_, a, _ := settled(t, 3, nil)
	a.change(Change{Set: []Member{{ID: "b", Address: "host:1", Priority: -1}}})
	set := []Member{{ID: "b", Address: "host:1"}}
	a.change(Change{Set: set})
	require.Equal(t, []Member{{ID: "b", Address: "host:1"}}, set)
}

func TestOldClusterGetsNoIdentityDuringAChange(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.released()
	a := g.elect("a")
	g.lose, g.deaf = carriesEntries, false
	a.Reconfigure(g.now, 1, Change{Set: []Member{{ID: "b", Priority: -1}}})
	g.advance(10 * testTimeout)
	require.Zero(t, a.Metrics().Members.Identity)
	g.lose = nil
	g.advance(testTimeout)
	require.NotZero(t, a.Metrics().Members.Identity)
}
