package protocols

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// In these tests, a listed member starts late or never.

// Both nodes restart, so node a knows the disk of b only from its journal. The late c has never met that disk.
func TestWipeIsNoticedWhileAMemberHasNeverStarted(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.start("a", "b")
		for range 20 {
			c.write()
		}
		c.stop("a", "b")
		delete(c.disks, "b")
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

func TestWipedDiskVotesAgainWhileAMemberHasNeverStarted(t *testing.T) {
	onEach(t, both, "abcde", func(c *cluster) {
		c.start("a", "b", "c", "d")
		c.write()
		c.stop("a", "b", "c", "d")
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
		c.waitForAll = true
		c.start("a", "b")
		time.Sleep(2 * time.Minute)
		c.wipe("b")
		c.start("c")
		c.write()
		require.NotContains(c, c.warnings.String(), "lost its disk")
	})
}
