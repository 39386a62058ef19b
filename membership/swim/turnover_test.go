package swim_test

import (
	"bytes"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
)

// Each pod lives 30 s, and then crashes.
func TestTurnoverForgetsCrashedPods(t *testing.T) {
	for _, forgetAfter := range []time.Duration{2 * time.Minute, 10 * time.Minute} {
		inClouds(t, []stack{onUDP}, func(t *testing.T, c *cloud) {
			const every = 30 * time.Second
			cfg := swim.Config{ForgetAfter: forgetAfter, ProbeInterval: 2 * time.Second}
			older := c.start(1, cfg)
			for host := 2; host < 32; host++ {
				c.publish(host - 1)
				newer := c.join(host, cfg)
				older.crash()
				older = newer
				time.Sleep(every)
			}
			require.InDelta(t, int(forgetAfter/every), len(older.Members()), 3)
			m, _ := older.Member("pod-28")
			require.Equal(t, membership.Unreachable, m.State, "a recent failure may be a partition, so new pods retry it")
		})
	}
}

func dialingGoroutines() int {
	synctest.Wait()
	stacks := make([]byte, 1<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("tcp.(*peer).run("))
}

func TestTurnoverLeavesNoDialsAndNoPeers(t *testing.T) {
	inClouds(t, []stack{onTCP, onMux, onBoth}, func(t *testing.T, c *cloud) {
		c.publish(1)
		first := c.start(1, swim.Config{ForgetAfter: time.Hour, ProbeInterval: 2 * time.Second})
		for host := 2; host < 12; host++ {
			p := c.join(host, swim.Config{})
			if host%2 == 0 {
				require.NoError(t, p.Leave(t.Context()))
			}
			p.crash()
			time.Sleep(time.Minute)
		}
		time.Sleep(30 * time.Minute)
		c.misses.Store(0)
		fresh := c.join(12, swim.Config{}) // inherits the crashed pods
		time.Sleep(time.Minute)
		require.Less(t, c.misses.Load(), int64(30))
		fresh.crash()
		require.Less(t, dialingGoroutines(), 5, "only while a retry is in progress")
		departed := first.Members()[1:]
		time.Sleep(3 * time.Hour)
		require.Zero(t, dialingGoroutines())
		for _, book := range first.books {
			for _, m := range departed {
				require.Empty(t, book.Peer(m.ID))
			}
		}
	})
}

func TestTurnoverKeepsThePayloadsOfOtherChannels(t *testing.T) {
	inClouds(t, []stack{onMux}, func(t *testing.T, c *cloud) {
		c.publish(1)
		first := c.start(1, swim.Config{})
		c.join(2, swim.Config{}).crash()
		synctest.Wait()
		require.NoError(t, first.mux.Channel(2).Send("pod-2", []byte("kept")))
		time.Sleep(10 * time.Minute)
		again := c.start(3, swim.Config{ID: "pod-2"})
		got := make(chan []byte, 1)
		again.mux.Channel(2).Receive(func(_ coterie.NodeID, payload []byte) { got <- payload })
		require.NoError(t, joinWithin(again.Node, time.Second, serviceName))
		require.Len(t, got, 1)
	})
}

// The pods have no DNS name, so only the retries can heal the partition.
func TestTurnoverDoesNotDelayTheEndOfAPartition(t *testing.T) {
	inClouds(t, []stack{onUDP}, func(t *testing.T, c *cloud) {
		c.publish(1)
		first, second := c.start(1, swim.Config{}), c.join(2, swim.Config{})
		for host := 3; host < 23; host++ {
			c.join(host, swim.Config{}).crash()
		}
		c.publish()
		requireGroup(t, 10*time.Minute, first, second)
		for range 3 {
			c.blocked.Store(podAddress(1).String(), true)
			c.blocked.Store(podAddress(2).String(), true)
			requireGroup(t, 2*time.Minute, first)
			c.blocked.Clear()
			requireGroup(t, 15*time.Second, first, second)
		}
	})
}
