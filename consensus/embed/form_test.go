package embed

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/raft"
)

// waitsFor checks that a node still has no cluster after a minute, and its reason.
func (c *cluster) waitsFor(name id, reason string) {
	c.t.Helper()
	time.Sleep(time.Minute)
	require.ErrorContains(c.t, c.nodes[name].Ready(c.t.Context()), reason)
	require.Zero(c.t, c.nodes[name].raft.Metrics().LastIndex)
}

func TestFoundingWaitsForEveryPeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("ca", "abc")
		c.waitsFor("a", "[b] have not answered")
		c.waitsFor("c", "[b] have not answered")
		c.start("b", "abc").ready("abc")
	})
}

func TestFoundingIsExplicit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.Found = false }
		c.start("abc", "abc").waitsFor("a", "set Config.Found")
		c.change = nil
		c.stop("c")
		c.start("c", "abc").ready("abc")
	})
}

func TestInitialMembersNeedTheSamePeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("a", "ab").start("bc", "abc")
		c.waitsFor("a", "node b has the peers [a b c]")
		c.waitsFor("c", "node a has the peers [a b]")
	})
}

func TestWipedMajorityFoundsNoSecondCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		require.NoError(t, c.nodes["c"].Queues().Declare(soon(t), orders))
		place(t, &c.nodes["c"].stores, "1")
		time.Sleep(time.Second) // a and b can commit without c, whose disk is the only one to survive
		c.stop("c")
		c.wipe("a", "b")
		c.start("ab", "abc").waitsFor("a", "[c] have not answered")
		c.start("c", "abc").waitsFor("b", "waits for the data of the cluster of node c")

		c.wipe("a", "b")
		require.NoError(t, c.nodes["c"].UnsafeRecover(soon(t), "c"))
		c.start("ab", "abc").ready("abc")
		requireOrders(t, &c.nodes["a"].stores, 1)
	})
}

func TestGrowsFromOneToThreeToFive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("a", "a").ready("a")
		require.NoError(t, c.nodes["a"].Queues().Declare(soon(t), orders))
		placed := 0
		for _, step := range []struct{ old, added string }{{"a", "bc"}, {"abc", "de"}} {
			all := step.old + step.added
			c.start(step.added, all).ready(all)
			for _, name := range names(step.old) {
				place(t, &c.nodes[name].stores, all+string(name))
				placed++
				c.stop(name)
				c.start(string(name), all).ready(all)
			}
		}
		requireOrders(t, &c.nodes["e"].stores, placed)
		require.NoError(t, c.nodes["d"].Compare(soon(t)))
	})
}

func TestWipedFirstNodeWithItsFirstPeersFindsItsCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("a", "a").ready("a").start("bc", "abc").ready("abc")
		c.wipe("a")
		c.start("a", "a").ready("abc")
	})
}

// The cluster has no leader without the wiped node, whose Peers do not name the running member (rancher/k3k#836).
func TestWipedFirstNodeFoundsNothingBesideOneMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("a", "a").ready("a").start("bc", "abc").ready("abc")
		c.stop("b")
		c.wipe("a")
		c.start("a", "a").waitsFor("a", "node c has a cluster")
		c.start("b", "abc").ready("abc")
	})
}

func TestNewNodesWaitWhileTheOldNodeIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("a", "a").ready("a")
		c.stop("a")
		c.start("bc", "abc").waitsFor("b", "[a] have not answered")
		c.start("a", "a").ready("abc")
	})
}

func TestJoiningNeedsBothSides(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.Join = cfg.ID == "b" }
		c.start("a", "a").ready("a").start("bc", "abc")
		c.waitsFor("b", "node a lacks Config.Join")
		c.waitsFor("c", "add this node there, or set Config.Join")
		require.NoError(t, c.nodes["a"].Add(soon(t), "b", ""))
		require.NoError(t, c.nodes["b"].Add(soon(t), "c", ""))
		require.NoError(t, c.nodes["a"].Add(soon(t), "b", ""), "a repeat")
		c.ready("abc")
	})
}

func TestLostDiskComesBackByItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.Join = false }
		c.start("abc", "abc").ready("abc")
		require.NoError(t, c.nodes["a"].Queues().Declare(soon(t), orders))
		for i, name := range names("abc") {
			place(t, &c.nodes[name].stores, string(name))
			c.wipe(name)
			c.start(string(name), "abc").ready("abc")
			requireOrders(t, &c.nodes[name].stores, i+1)
		}
	})
}

func TestRemovedNodeStaysRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		removed := follower.cfg.ID
		require.NoError(t, follower.Remove(soon(t), removed))
		require.ErrorIs(t, leader.Remove(soon(t), removed), raft.ErrInvalidChange)
		c.stop(removed)
		c.start(string(removed), "abc")
		time.Sleep(time.Minute)
		require.ErrorContains(t, c.nodes[removed].Ready(t.Context()), "member")
		require.Len(t, leader.Overview(t.Context()).Members, 2)
	})
}

func TestChangeOutlastsASilentLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		c.links[leader.cfg.ID].Receive(func(id, []byte) {})
		require.NoError(t, follower.Remove(soon(t), leader.cfg.ID))
	})
}

func TestMemberOfAnotherClusterIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("c", "c").ready("c").start("ab", "abc").ready("abc")
		c.stop("a", "b")
		c.wipe("c")
		c.start("c", "c").ready("c").start("ab", "abc") // the limit in the package comment
		eventually(t, func() error { return c.nodes["a"].Ready(t.Context()) })
		require.Contains(t, c.nodes["a"].Overview(t.Context()).Members[2].Problem, "another cluster")
		c.start("d", "acd").waitsFor("d", "two clusters")
	})
}

func TestWipedMajorityNamesTheRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		require.NoError(t, c.nodes["c"].takeOver(soon(t)))
		c.wipe("a", "b")
		c.start("ab", "abc")
		time.Sleep(10 * time.Second)
		for _, node := range c.nodes { // c still leads
			require.Contains(t, node.Overview(t.Context()).Problem, "recover")
		}
	})
}
