package protocols

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
)

// These tests are about a node whose Config names only itself.

func TestLoneConfigRejectsAnotherMember(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		c.begin()
		c.join = true
		c.start("b")
		require.ErrorContains(c, c.nodes["a"].AddVoter(c.Context(), "b", ""), "with Config.Join")
		switch a := c.nodes["a"].(type) {
		case *raft.Node:
			require.ErrorIs(c, a.AddLearner(c.Context(), "b", ""), raft.ErrInvalidChange)
			require.ErrorIs(c, a.Reconfigure(c.Context(), raft.Change{Set: []raft.Member{{ID: "b"}}, Remove: []id{"a"}}), raft.ErrInvalidChange)
			require.NoError(c, a.Move(c.Context(), "a", "a:2"))
		case *paxos.Node:
			require.ErrorIs(c, a.Reconfigure(c.Context(), paxos.Member{ID: "b"}), paxos.ErrInvalidChange)
			require.NoError(c, a.Reconfigure(c.Context(), paxos.Member{ID: "a", Address: "a:2"}))
		}

		c.stop("a") // the step of the error
		c.start("a")
		c.write()
		require.NoError(c, c.nodes["a"].AddVoter(c.Context(), "b", ""))
	})
}

// grow makes a cluster of three from node a, with two commands.
func (c *cluster) grow() {
	c.beginGrowing()
	c.start("b", "c")
	for _, n := range []id{"b", "c"} {
		require.NoError(c, c.nodes["a"].AddVoter(c.Context(), n, ""))
	}
	time.Sleep(5 * time.Second)
}

func TestLoneConfigDoesNotStartOnAGrownLog(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		c.grow()
		c.stop("a")
		d, app := c.plug("a")
		var err error
		if c.Protocol == "raft" {
			_, err = raft.Start(raft.Config{ID: "a", Voters: c.Voters(), StateMachine: app, Transport: c.links["a"], Journal: &d.journal, Snapshots: &d.snapshots})
		} else {
			_, err = paxos.Start(paxos.Config{ID: "a", Voters: c.Voters(), StateMachine: app, Transport: c.links["a"], Journal: &d.journal, Snapshots: &d.snapshots})
		}
		require.ErrorContains(c, err, "with Config.Join")
		require.NoError(c, c.links["a"].Close())

		c.stop("b")
		c.start("a")
		c.requireCount("a", 2)
	})
}

func TestWipedFirstNodeAcknowledgesNothingAlone(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		c.grow()
		c.stop("b", "c")
		c.wipe("a")
		c.requireNoBootstrap([]id{"a"})
		c.start("b", "c")
		c.requireCount("a", 2)
	})
}

func TestOneCallOfFoundLetsASingleNodeGrow(t *testing.T) {
	onEach(t, "raft", "a", func(c *cluster) {
		c.join = true
		c.syncTime.Store(int64(1500 * time.Millisecond)) // longer than the permission
		c.start("a", "b")
		require.NoError(c, c.nodes["a"].(*raft.Node).Found(c.Context()))
		require.EqualValues(c, "a", c.nodes["a"].Status().Leader)
		c.syncTime.Store(0)
		require.NoError(c, c.nodes["a"].AddVoter(c.Context(), "b", ""))
	})
}

// The program of the first node calls Found at each start.
func TestFoundAfterAWipeFollowsTheGrownCluster(t *testing.T) {
	onEach(t, "raft", "a", func(c *cluster) {
		c.grow()
		c.wipe("a")
		require.NoError(c, c.nodes["a"].(*raft.Node).Found(c.Context()))
		c.requireCount("a", 2)
	})
}

func TestFoundFailsBesideALostLog(t *testing.T) {
	onEach(t, "raft", "a", func(c *cluster) {
		c.beginGrowing()
		c.loseLogs("a")
		require.ErrorContains(c, c.nodes["a"].(*raft.Node).Found(c.Context()), "put back the log")
	})
}

func TestSingleNodeWithJoinNamesFound(t *testing.T) {
	onEach(t, "raft", "a", func(c *cluster) {
		c.join = true
		c.start("a")
		require.Contains(c, c.report("a").problem, "call Found")
	})
}

// A learner never campaigns, so it is too late for Found.
func TestLearnerRevealsASecondCluster(t *testing.T) {
	onEach(t, "raft", "a", func(c *cluster) {
		c.beginGrowing()
		c.start("b")
		require.NoError(c, c.nodes["a"].(*raft.Node).AddLearner(c.Context(), "b", ""))
		c.requireCount("b", 2)
		c.wipe("a")
		require.NoError(c, c.nodes["a"].(*raft.Node).Found(c.Context()))
		time.Sleep(20 * time.Second)
		require.Contains(c, c.report("a").problem, "lists this node")
		_, err := call(c.nodes["a"].Propose, 1)
		require.ErrorContains(c, err, "rejects requests")
	})
}
