package protocols

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// In these tests, a listed member is absent.

// All nodes restart, so node a knows the disk of b only from its journal. The empty c knows nothing of that disk.
func TestWipeIsNoticedWhileAMemberHasNeverMetTheDisk(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.begin()
		for range 19 {
			c.write()
		}
		time.Sleep(time.Second) // a has all entries
		c.stop("a", "b", "c")
		delete(c.disks, "b")
		delete(c.disks, "c")
		c.start("a", "b", "c")
		time.Sleep(2 * time.Minute)
		require.Contains(c, c.warnings.String(), `msg="peer has lost its disk, or two nodes have this name" node=a peer=b`)
		for _, n := range c.InitialMembers {
			if count, err := call(c.nodes[n].Read, 0); err == nil {
				require.EqualValues(c, 20, count, "a read at %s", n)
			}
		}

		c.stop("b", "c")
		time.Sleep(3 * time.Second)
		require.NoError(c, c.nodes["a"].UnsafeRecover(c.Context(), "a"))
		_, count := c.write()
		require.EqualValues(c, 21+gap, count)
	})
}

func TestWipedDiskVotesAgainWhileAMemberIsDown(t *testing.T) {
	onEach(t, both, "abcde", func(c *cluster) {
		c.begin()
		c.stop(c.InitialMembers...)
		delete(c.disks, "b")
		c.start("a", "b", "c", "d")
		c.awaitRead("b")
		c.await("a proof", func() bool { return !c.report("b").lost })
		c.stop("a")
		_, count := c.write()
		require.EqualValues(c, 2, count)
	})
}

// The waiting nodes poll each other. If b took an identity for that, a would take the emptied b for a lost disk.
func TestNodeThatWaitsForAllVotersMayBeEmptied(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.start("a", "b")
		time.Sleep(2 * time.Minute)
		c.wipe("b")
		c.start("c")
		c.write()
		require.NotContains(c, c.warnings.String(), "lost its disk")
	})
}

func TestFixedSeedHidesNoWipedDisk(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.begin()
		first := c.nodes["a"].Status().Cluster
		c.seed = 0 // node a gets the seed of its first start
		c.wipe("a")
		c.requireCount("a", 1)
		require.Regexp(c, `peer has lost its disk.* peer=a`, c.warnings.String())

		c.seed = 0
		c.wipe("a", "b", "c")
		c.requireCount("a", 0)
		require.NotEqual(c, first, c.nodes["a"].Status().Cluster)
	})
}
