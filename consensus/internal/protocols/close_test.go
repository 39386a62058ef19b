package protocols

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/host"
)

// service keeps the events of its node under a lock. The lock is a channel, because a mutex would stop the virtual time.
type service struct {
	locked chan struct{}
	events []any
}

func (s *service) lock()   { s.locked <- struct{}{} }
func (s *service) unlock() { <-s.locked }

func (s *service) note(event any) {
	s.lock()
	defer s.unlock()
	s.events = append(s.events, event)
}

// leaders returns the noted changes of the leader.
func (s *service) leaders() (changes []consensus.Leader) {
	s.lock()
	defer s.unlock()
	for _, event := range s.events {
		if leader, ok := event.(consensus.Leader); ok {
			changes = append(changes, leader)
		}
	}
	return changes
}

// beginServices starts the cluster, and returns the locked service of its leader. That service has noted no event yet.
func (c *cluster) beginServices() (s *service, leader id, followers []id) {
	services := map[id]*service{}
	for _, n := range c.InitialMembers {
		services[n] = &service{locked: make(chan struct{}, 1)}
	}
	c.event = func(at id, event any) { services[at].note(event) }
	leader, followers = c.begin()
	s = services[leader]
	s.lock()
	s.events = nil
	return s, leader, followers
}

// closeAndUnlock requires that Close returns while the service is locked. It then lets the remaining events arrive.
func (c *cluster) closeAndUnlock(n id, s *service) {
	c.Helper()
	closed := make(chan error, 1)
	go func() { closed <- c.nodes[n].Close() }()
	select {
	case err := <-closed:
		assert.NoError(c, err)
	case <-time.After(1300 * time.Millisecond): // a second, and the longest handover
		c.Error("Close waits for the lock")
	}
	s.unlock()
	synctest.Wait()
}

func TestLeaderClosesUnderTheLockOfItsEventCallback(t *testing.T) {
	for _, names := range []string{"a", "ab", "abc"} {
		onEach(t, both, names, func(c *cluster) {
			s, leader, _ := c.beginServices()
			c.closeAndUnlock(leader, s)
			changes := s.leaders()
			require.NotEmpty(c, changes)
			require.NotEqual(c, leader, changes[len(changes)-1].ID)
			require.True(c, slices.IsSortedFunc(changes, func(a, b consensus.Leader) int { return int(a.Term) - int(b.Term) }), changes)
		})
	}
}

func TestBlockedEventCallbackDelaysNoSuccessor(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		s, leader, followers := c.beginServices()
		done := make(chan struct{})
		pause := c.pause(followers, func() {
			go func() {
				defer close(done)
				c.closeAndUnlock(leader, s)
			}()
		})
		<-done
		require.Less(c, pause, 200*time.Millisecond)
	})
}

// The event of the snapshot meets the lock before Close has begun.
func TestNodeClosesWhileItsEventCallbackWaitsForTheLock(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		s, leader, _ := c.beginServices()
		n := c.nodes[leader].(*raft.Node)
		watched := n.Events(context.Background())
		_ = n.Snapshot(c.within(time.Second))
		time.Sleep(time.Second)
		_, err := call(n.Propose, 1)
		require.ErrorIs(c, err, context.DeadlineExceeded, "the node waits for its callback")

		c.closeAndUnlock(leader, s)
		require.Greater(c, len(s.events), 1)
		require.Equal(c, consensus.Leader{Term: n.Status().Term}, s.events[len(s.events)-1])
		require.Contains(c, slices.Collect(watched), consensus.Leader{Term: n.Status().Term})
	})
}

func failOnEvent(id, any) { panic("the callback fails") }

func TestPanicOfTheEventCallbackStopsTheNodeWithItsStack(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		var failing atomic.Bool
		c.event = func(at id, event any) {
			if failing.Load() {
				failOnEvent(at, event)
			}
		}
		leader, _ := c.begin()
		failing.Store(true)
		var failure *host.PanicError
		require.ErrorAs(c, c.nodes[leader].Close(), &failure)
		require.Equal(c, "the callback fails", failure.Value)
		require.Contains(c, failure.Stack, "failOnEvent")
		for n, node := range c.nodes {
			_ = node.Close() // the others may have failed too
			delete(c.nodes, n)
		}
	})
}
