package protocols

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

const (
	memory       = 128 << 10
	commandBytes = 2 << 10
)

// load writes 100 KiB a second, until stop returns the number of commands.
func (c *cluster) load(leader id) (stop func() int) {
	var ended atomic.Bool
	at, done := c.nodes[leader], make(chan int)
	go func() {
		written := 0
		for ; !ended.Load(); time.Sleep(20 * time.Millisecond) {
			if _, err := call(at.Propose, commandBytes); err != nil {
				c.Errorf("write %d: %v", written, err)
			}
			written++
		}
		done <- written
	}()
	return sync.OnceValue(func() int { ended.Store(true); return <-done })
}

// wipeUnderLoad returns when the leader spools for a node that restores its snapshot.
func (c *cluster) wipeUnderLoad(restoreTime time.Duration) (leader, wiped id, stop func() int) {
	c.memory, c.restoreTime = memory, restoreTime
	leader, followers := c.begin()
	stop = c.load(leader)
	time.Sleep(5 * time.Second)
	c.wipe(followers[0])
	time.Sleep(8 * time.Second)
	return leader, followers[0], stop
}

func (c *cluster) spoolFiles(n id) []string {
	names, err := c.disks[n].snapshots.Names()
	require.NoError(c, err)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "spool-") })
}

// Without a pace, the writes during the restore would be twice the bound of the spool.
func TestWipedNodeCatchesUpByOneSnapshot(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, wiped, stop := c.wipeUnderLoad(40 * time.Second)
		defer stop()
		time.Sleep(30 * time.Second)
		require.InDelta(c, 12*memory, c.report(leader).spooled, 4*memory)
		c.awaitRead(wiped)
		written := stop()
		count, err := call(c.nodes[wiped].Read, 0)
		require.NoError(c, err)
		require.EqualValues(c, written+1, count)
		require.EqualValues(c, 1, c.restores.Load())
		require.Contains(c, c.warnings.String(), "writes are slowed")
		c.requireFullSpeed(leader)
	})
}

func (c *cluster) requireFullSpeed(leader id) {
	time.Sleep(5 * time.Second)
	stop := c.load(leader)
	time.Sleep(4 * time.Second)
	require.GreaterOrEqual(c, stop(), 200)
	c.await("an empty spool", func() bool { return len(c.spoolFiles(leader)) == 0 })
}

func TestDeadNodeNeitherSlowsTheWritersNorKeepsTheSpool(t *testing.T) {
	testsize.Long(t)
	onEach(t, both, "abc", func(c *cluster) {
		leader, wiped, stop := c.wipeUnderLoad(time.Minute)
		defer stop()
		c.await("a pace", func() bool { return strings.Contains(c.warnings.String(), "writes are slowed") })
		stop()
		require.NoError(c, c.links[wiped].Close())
		c.requireFullSpeed(leader)
	})
}

func TestLostSpoolCostsAnotherSnapshot(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, wiped, stop := c.wipeUnderLoad(10 * time.Second)
		stop()
		for _, name := range c.spoolFiles(leader) {
			require.NoError(c, c.disks[leader].snapshots.Remove(name))
		}
		c.awaitRead(wiped)
		require.Contains(c, c.warnings.String(), "damaged or gone")
		require.EqualValues(c, 2, c.restores.Load())
	})
}

func TestRestartRemovesTheSpool(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, _, stop := c.wipeUnderLoad(10 * time.Second)
		stop()
		require.NotEmpty(c, c.spoolFiles(leader))
		c.stop(leader)
		c.start(leader)
		require.Empty(c, c.spoolFiles(leader))
	})
}

func TestIdleLeaderKeepsTheTailForAnAbsentFollower(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, followers := c.begin()
		c.stop(followers[0])
		for range 10 {
			_, err := call(c.nodes[leader].Propose, 512<<10)
			require.NoError(c, err)
		}
		time.Sleep(10 * time.Second)
		c.start(followers[0])
		c.awaitRead(followers[0])
		require.Zero(c, c.restores.Load())
	})
}

func TestStuckNodeSlowsTheWritersOnlyOnce(t *testing.T) {
	testsize.Long(t)
	onEach(t, both, "abc", func(c *cluster) {
		leader, _, stop := c.wipeUnderLoad(5 * time.Minute)
		defer stop()
		c.await("the end of the budget", func() bool { return strings.Contains(c.warnings.String(), "too slow for the writes") })
		stop()
		stop = c.load(leader)
		time.Sleep(20 * time.Second)
		require.GreaterOrEqual(c, stop(), 950)
		c.stop(leader) // or each further snapshot would delay the end of the test
	})
}

func TestDeposedLeaderRemovesItsSpool(t *testing.T) {
	onEach(t, both, "abcde", func(c *cluster) {
		leader, wiped, stop := c.wipeUnderLoad(10 * time.Second)
		stop()
		require.NotEmpty(c, c.spoolFiles(leader))
		for _, n := range c.InitialMembers {
			c.Network.Cut(leader, n)
		}
		c.awaitRead(wiped)
		for _, n := range c.InitialMembers {
			c.Network.Heal(leader, n)
		}
		c.await("an empty spool", func() bool { return len(c.spoolFiles(leader)) == 0 })
	})
}
