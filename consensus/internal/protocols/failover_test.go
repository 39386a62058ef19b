package protocols

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/inlet"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// watchedLink is a transport.PeerWatcher.
type watchedLink struct {
	coterie.Transport
	watcher inlet.Watchers[transport.PeerEvent]
}

func (l *watchedLink) WatchPeers(handle func(id, transport.PeerEvent)) (stop func()) {
	return l.watcher.Add(handle)
}

// watchLinks returns a function that cuts a node off, and reports its connections as closed.
func (c *cluster) watchLinks() (disconnect func(id)) {
	var links []*watchedLink
	c.wrap = func(below coterie.Transport) coterie.Transport {
		l := &watchedLink{Transport: below}
		links = append(links, l)
		return l
	}
	return func(n id) {
		c.isolate(n)
		time.Sleep(time.Millisecond) // the last payloads come first
		for _, l := range links {
			l.watcher.Deliver(n, transport.PeerClosed)
		}
	}
}

// pause returns the time from the beginning of a step until one of the nodes has committed a write.
func (c *cluster) pause(nodes []id, step func()) time.Duration {
	began := time.Now()
	step()
	commits := func(n id) bool {
		_, err := call(c.nodes[n].Propose, 1)
		return err == nil
	}
	for !slices.ContainsFunc(nodes, commits) {
		require.Less(c, time.Since(began), time.Minute)
		time.Sleep(time.Millisecond)
	}
	return time.Since(began)
}

func TestRollingRestartPausesWritesBriefly(t *testing.T) {
	for _, leases := range []bool{false, true} {
		onEach(t, both, "abc", func(c *cluster) {
			c.leases = leases
			c.jitter = 2 * time.Millisecond
			c.begin()
			for range 10 {
				leader, _ := c.write()
				pause := c.pause(c.InitialMembers, func() { require.NoError(c, c.nodes[leader].Close()) })
				require.Less(c, pause, 200*time.Millisecond)
				c.stop(leader)
				c.start(leader)
				time.Sleep(5 * time.Second)
			}
			c.requireCount("a", 21)
			require.Empty(c, c.warnings.String())
		})
	}
}

func TestRemovedPaxosLeaderHandsOver(t *testing.T) {
	onEach(t, "paxos", "abc", func(c *cluster) {
		c.leases = true
		leader, followers := c.begin()
		members := []paxos.Member{{ID: followers[0]}, {ID: followers[1]}}
		require.NoError(c, c.nodes[leader].(*paxos.Node).Reconfigure(c.Context(), members...))
		require.Less(c, c.pause(followers, func() {}), 200*time.Millisecond)
	})
}

func TestClosingPaxosLeaderEndsPendingCallsWithErrClosed(t *testing.T) {
	onEach(t, "paxos", "abc", func(c *cluster) {
		leader, _ := c.begin()
		n := c.nodes[leader]
		c.isolate(leader)
		var write, read, change errgroup.Group
		write.Go(func() error { _, err := call(n.Propose, 1); return err })
		read.Go(func() error { _, err := call(n.Read, 0); return err })
		change.Go(func() error { return n.AddVoter(c.Context(), "d", "") })
		time.Sleep(100 * time.Millisecond)

		began := time.Now()
		require.NoError(c, n.Close())
		require.LessOrEqual(c, time.Since(began), 250*time.Millisecond)
		require.ErrorIs(c, write.Wait(), coterie.ErrClosed)
		require.ErrorIs(c, write.Wait(), coterie.ErrUnknownOutcome)
		require.ErrorIs(c, read.Wait(), coterie.ErrClosed)
		require.ErrorIs(c, change.Wait(), coterie.ErrClosed)
	})
}

func TestClosedConnectionsBringAnEarlyElection(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		disconnect := c.watchLinks()
		leader, followers := c.begin()
		require.Less(c, c.pause(followers, func() { disconnect(leader) }), 300*time.Millisecond)
	})
}

func TestClosedConnectionsBreakNoLease(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		disconnect := c.watchLinks()
		c.leases = true
		leader, followers := c.begin()
		c.leases = false // only the leader's setting matters
		for _, n := range followers {
			c.stop(n)
			c.start(n)
			time.Sleep(5 * time.Second)
		}
		pause := c.pause(followers, func() {
			disconnect(leader)
			c.requireCount(leader, 1) // from its lease
		})
		count, err := call(c.nodes[leader].Read, 0)
		require.Error(c, err, "the previous leader has read %d after the second write", count)
		require.Less(c, pause, 1300*time.Millisecond)
	})
}

func TestNodeLeavesTheWatcherOfAChannelInPlace(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		disconnect := c.watchLinks()
		watch := c.wrap
		var events atomic.Int64
		c.wrap = func(below coterie.Transport) coterie.Transport {
			channel := transport.NewMux(watch(below)).Channel(0)
			channel.(transport.PeerWatcher).WatchPeers(func(id, transport.PeerEvent) { events.Add(1) })
			return channel
		}
		leader, followers := c.begin()
		require.Less(c, c.pause(followers, func() { disconnect(leader) }), 300*time.Millisecond)
		require.EqualValues(c, 3, events.Load())
	})
}

// The godoc of Liveness passes each report on a goroutine of its own.
func TestReportOfADetectorWakesAQuiescedGroup(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		c.quiesce = time.Second
		leader, followers := c.begin()
		c.isolate(leader)
		hasSuccessor := func() bool {
			known := c.nodes[followers[0]].Status().Leader
			return known != "" && known != leader
		}
		time.Sleep(3 * time.Second)
		require.False(c, hasSuccessor())

		for _, n := range followers {
			for _, report := range []coterie.Liveness{coterie.Dead, coterie.Alive} {
				go c.nodes[n].(*raft.Node).Liveness(c.Context(), leader, report)
			}
		}
		time.Sleep(4 * time.Second)
		require.True(c, hasSuccessor())
	})
}

// slowJournal takes between three quarters of cluster.syncTime and all of it for each sync.
type slowJournal struct {
	*host.MemoryJournal
	c    *cluster
	disk *disk
}

var errBrokenDisk = errors.New("broken disk")

func (j slowJournal) Append(records ...[]byte) error {
	if j.disk.broken.Load() {
		return errBrokenDisk
	}
	time.Sleep(time.Duration(j.disk.syncTime.Load()))
	if longest := j.c.syncTime.Load(); longest > 0 {
		j.c.mu.Lock()
		spared := j.c.random.Int64N(longest / 4)
		j.c.mu.Unlock()
		time.Sleep(time.Duration(longest - spared))
	}
	return j.MemoryJournal.Append(records...)
}

func TestLeaderCountsTheResponsesThatWaitedForItsSync(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.jitter = 1
		leader, _ := c.begin()
		c.syncTime.Store(int64(800 * time.Millisecond))
		var writers errgroup.Group
		for i := range 3 {
			writers.Go(func() (err error) {
				for n := 0; n < 50 && err == nil; n++ {
					time.Sleep(time.Duration(i) * 170 * time.Millisecond)
					_, err = call(c.nodes[leader].Propose, 1)
				}
				return err
			})
		}
		require.NoError(c, writers.Wait())
	})
}
