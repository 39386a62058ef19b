package protocols

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
)

// slowApply makes each command take a time on these nodes.
func (c *cluster) slowApply(each time.Duration, ids ...id) {
	for _, n := range ids {
		c.disks[n].applyTime.Store(int64(each))
	}
}

func (c *cluster) writeAt(n id, count int) {
	for range count {
		_, err := call(c.nodes[n].Propose, 1)
		require.NoError(c, err)
	}
}

// successor returns the first of the nodes that leads, and the time until then.
func (c *cluster) successor(nodes []id) (id, time.Duration) {
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		require.Less(c, time.Since(began), time.Minute)
		if i := slices.IndexFunc(nodes, func(n id) bool { return c.nodes[n].Status().Leader == n }); i >= 0 {
			return nodes[i], time.Since(began)
		}
	}
}

// onEachEnd runs a test for each way in which a leader can go. limit bounds the election among healthy followers.
func onEachEnd(t *testing.T, test func(c *cluster, end func(leader id), limit time.Duration)) {
	t.Run("closed", func(t *testing.T) {
		onEach(t, both, "abc", func(c *cluster) {
			disconnect := c.watchLinks()
			test(c, func(n id) {
				require.NoError(c, c.nodes[n].Close())
				disconnect(n)
			}, 250*time.Millisecond)
		})
	})
	t.Run("killed", func(t *testing.T) {
		onEach(t, both, "abc", func(c *cluster) { test(c, c.watchLinks(), 250*time.Millisecond) })
	})
	t.Run("silent", func(t *testing.T) {
		onEach(t, both, "abc", func(c *cluster) { test(c, func(n id) { c.isolate(n) }, 2100*time.Millisecond) })
	})
}

func TestFollowerThatReplaysDoesNotSucceedTheLeader(t *testing.T) {
	for _, sinceRestart := range []time.Duration{150 * time.Millisecond, 3 * time.Second} {
		for restarted := range 2 {
			onEachEnd(t, func(c *cluster, end func(id), _ time.Duration) {
				leader, followers := c.begin()
				slow, ready := followers[restarted], followers[1-restarted]
				c.writeAt(leader, 100)
				c.stop(slow)
				c.slowApply(100*time.Millisecond, slow)
				c.start(slow)
				defer c.slowApply(0, slow)
				time.Sleep(sinceRestart)

				end(leader)
				next, _ := c.successor(followers)
				require.Equal(c, ready, next)
			})
		}
	}
}

func TestFollowersThatAllLagElectALeader(t *testing.T) {
	onEachEnd(t, func(c *cluster, end func(id), limit time.Duration) {
		leader, followers := c.begin()
		c.slowApply(100*time.Millisecond, followers...)
		defer c.slowApply(0, followers...)
		c.writeAt(leader, 100)
		time.Sleep(time.Second)
		end(leader)
		_, took := c.successor(followers)
		require.Less(c, took, min(4*limit, limit+1200*time.Millisecond))
	})
}

// The election overlaps with the applying, so the followers must not wait for their state machines.
func TestBriefLagDelaysNoElection(t *testing.T) {
	elect := func(protocol string, applyTime time.Duration, closed bool) (took time.Duration) {
		onEach(t, protocol, "abc", func(c *cluster) {
			disconnect := c.watchLinks()
			leader, followers := c.begin()
			c.slowApply(applyTime, followers...)
			c.writeAt(leader, 10)
			if closed {
				require.NoError(c, c.nodes[leader].Close())
			}
			disconnect(leader)
			_, took = c.successor(followers)
		})
		return took
	}
	for protocol := range strings.FieldsSeq(both) {
		for _, closed := range []bool{false, true} {
			require.InDelta(t, elect(protocol, 0, closed), elect(protocol, 22*time.Millisecond, closed), float64(10*time.Millisecond))
		}
	}
}

func TestLaggingPaxosFollowersGoAfterAllTurns(t *testing.T) {
	for position := range 8 {
		for _, closed := range []bool{false, true} {
			onEach(t, "paxos", "abcdefghi", func(c *cluster) {
				disconnect := c.watchLinks()
				leader, followers := c.begin()
				ready := followers[position]
				c.slowApply(100*time.Millisecond, followers...)
				c.slowApply(0, ready)
				defer c.slowApply(0, followers...)
				c.writeAt(leader, 100)
				time.Sleep(time.Second)
				if closed {
					require.NoError(c, c.nodes[leader].Close())
				}
				disconnect(leader)
				next, _ := c.successor(followers)
				require.Equal(c, ready, next)
			})
		}
	}
}

func TestBusyPaxosFollowersKeepTheirTurns(t *testing.T) {
	onEach(t, "paxos", "abc", func(c *cluster) {
		c.jitter = 1
		leader, followers := c.begin()
		c.slowApply(300*time.Microsecond, c.InitialMembers...)
		var writers sync.WaitGroup
		for range 32 {
			writers.Go(func() {
				for err := error(nil); err == nil; {
					_, err = call(c.nodes[leader].Propose, 1)
				}
			})
		}
		time.Sleep(500 * time.Millisecond)
		require.Less(c, c.pause(followers, func() { require.NoError(c, c.nodes[leader].Close()) }), 50*time.Millisecond)
		writers.Wait()
	})
}

// leakyLink loses the payload that brings a shared counter to zero.
type leakyLink struct {
	coterie.Transport
	countdown *atomic.Int64
}

func (l leakyLink) Send(to id, payload []byte) error {
	if l.countdown.Add(-1) == 0 {
		return nil
	}
	return l.Transport.Send(to, payload)
}

func TestHandoverOutlastsAnyOneLostMessage(t *testing.T) {
	transfer := func(c *cluster, leader id, followers []id) error {
		return c.nodes[leader].(*raft.Node).TransferLeadership(c.Context(), followers[0])
	}
	closeLeader := func(c *cluster, leader id, _ []id) error { return c.nodes[leader].Close() }
	remove := func(c *cluster, leader id, followers []id) error {
		if n, ok := c.nodes[leader].(*raft.Node); ok {
			return n.Remove(c.Context(), leader)
		}
		return c.nodes[leader].(*paxos.Node).Reconfigure(c.Context(), paxos.Member{ID: followers[0]}, paxos.Member{ID: followers[1]})
	}
	for name, way := range map[string]struct {
		protocols string
		handOver  func(c *cluster, leader id, followers []id) error
	}{"transfer": {"raft", transfer}, "close": {both, closeLeader}, "remove": {both, remove}} {
		t.Run(name, func(t *testing.T) {
			for lost := range int64(48) {
				onEach(t, way.protocols, "abc", func(c *cluster) {
					var countdown atomic.Int64
					c.wrap = func(below coterie.Transport) coterie.Transport { return leakyLink{below, &countdown} }
					c.leases = true
					c.jitter = 1
					leader, followers := c.begin()
					countdown.Store(1 + lost)
					require.NoError(c, way.handOver(c, leader, followers))
					pause := c.pause(followers, func() {})
					require.Less(c, pause, 400*time.Millisecond, "message %d is lost", 1+lost)
					countdown.Store(0)
					c.requireCount(followers[1], 2)
				})
			}
		})
	}
}
