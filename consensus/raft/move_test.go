package raft

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// addressed returns the leader a of a group whose members have the address "old:1". Its messages arrive only at addresses other
// than "typo:1", and so do all messages to b. Its Config has the address "listed:1" for b.
func addressed(t *testing.T, n int) (a *member, address func(coterie.NodeID) string) {
	t.Helper()
	g := newGroup(t, n, func(cfg *Config) {
		for id := range cfg.Voters {
			cfg.Voters[id] = "old:1"
		}
	})
	a = g.nodes["a"]
	a.cfg.Voters = map[coterie.NodeID]string{"a": "old:1", "b": "listed:1"}
	a.crash()
	g.elect("a")
	address = func(id coterie.NodeID) string {
		told := find[Introduced](a)
		return maps.Collect(told[len(told)-1].Members.addresses)[id]
	}
	g.lose = func(m mail) bool { return address(m.to) == "typo:1" && (m.from == "a" || m.to == "b") }
	return a, address
}

func TestMoveThatLeavesNoMajorityIsRefused(t *testing.T) {
	a, address := addressed(t, 3)
	a.Move(a.g.now, 1, "b", "typo:1")
	require.NoError(t, a.await(1), "the majority does not need b")
	a.Move(a.g.now, 2, "c", "typo:1")
	err := a.await(2)
	require.ErrorIs(t, err, coterie.ErrNoQuorum)
	require.ErrorContains(t, err, "[c] respond at their new addresses")
	require.Equal(t, "old:1", address("c"))
	a.g.advance(2 * testTimeout)
	require.Equal(t, Leader, a.state.role)
}

func TestVoterThatMovesWithTheLeaderMustAnswer(t *testing.T) {
	a, _ := addressed(t, 3)
	a.Reconfigure(a.g.now, 1, Change{Set: []Member{{ID: "a", Address: "new:1"}, {ID: "c", Address: "typo:1"}}})
	require.ErrorIs(t, a.await(1), coterie.ErrNoQuorum)
	a.Reconfigure(a.g.now, 2, Change{Set: []Member{{ID: "a", Address: "new:1"}, {ID: "c", Address: "new:1"}}})
	require.NoError(t, a.await(2))
}

// TestMoveWaitsForASlowConnection: b hears nothing for most of a time-out, while the transport dials the new address.
func TestMoveWaitsForASlowConnection(t *testing.T) {
	a, address := addressed(t, 2)
	connected := a.g.now.Add(testTimeout * 9 / 10)
	a.g.lose = func(m mail) bool { return m.to == "b" && address("b") == "alias:1" && a.g.now.Before(connected) }
	a.Move(a.g.now, 1, "b", "alias:1")
	require.NoError(t, a.await(1))
}

func TestStoppedLearnerMovesWithTheLeader(t *testing.T) {
	a, _ := addressed(t, 3)
	a.Reconfigure(a.g.now, 1, Change{Set: []Member{{ID: "c", Role: Learner}}})
	require.NoError(t, a.await(1))
	a.g.cut["c"] = true
	a.Reconfigure(a.g.now, 2, Change{Set: []Member{{ID: "a", Address: "new:1"}, {ID: "c", Address: "new:1", Role: Learner}}})
	require.NoError(t, a.await(2))
}

// TestChangeAfterAMoveKeepsTheGroupAwake: the voter that has moved counts only by a later answer.
func TestChangeAfterAMoveKeepsTheGroupAwake(t *testing.T) {
	a, _ := addressed(t, 3)
	a.Core.state.cfg.QuiesceAfter = testTimeout / 4
	a.Move(a.g.now, 1, "b", "alias:1")
	require.NoError(t, a.await(1))
	a.Reconfigure(a.g.now, 2, Change{Remove: []coterie.NodeID{"c"}})
	require.NoError(t, a.await(2))
}

func TestMoveInAClusterOfTwo(t *testing.T) {
	a, address := addressed(t, 2)
	a.Move(a.g.now, 1, "b", "alias:1")
	require.NoError(t, a.await(1))

	before := a.g.now
	a.Move(a.g.now, 2, "b", "listed:1")
	require.NoError(t, a.await(2))
	require.Equal(t, before, a.g.now, "an address in the Config needs no trial")

	a.Move(a.g.now, 3, "b", "typo:1")
	a.server.becomeFollower(a.state.term, "")
	require.Error(t, a.await(3))
	require.Equal(t, "listed:1", address("b"), "the trial ends with the leadership")
}
