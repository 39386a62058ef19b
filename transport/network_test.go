package transport_test

import (
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/transport"
)

// both runs a test on a network that queues and on one that calls handlers directly.
func both(t *testing.T, f func(t *testing.T, net *transport.Network)) {
	t.Helper()
	for _, direct := range []bool{false, true} {
		t.Run(fmt.Sprintf("direct=%v", direct), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, transport.NewNetwork(transport.NetworkConfig{Direct: direct})) })
		})
	}
}

func TestNetworkDeliversInOrder(t *testing.T) {
	both(t, func(t *testing.T, net *transport.Network) {
		a, b := net.Join("a"), net.Join("b")
		defer a.Close()
		defer b.Close()
		var got []string
		b.Receive(func(from coterie.NodeID, payload []byte) { got = append(got, string(from)+string(payload)) })
		for i := range 100 {
			require.NoError(t, a.Send("b", []byte(fmt.Sprint(i))))
		}
		synctest.Wait()
		require.Len(t, got, 100)
		for i := range got {
			require.Equal(t, fmt.Sprint("a", i), got[i])
		}
	})
}

// Handlers that answer each other must not recurse without end, nor keep Send from returning, nor wait for each other.
func TestNetworkHandlersMaySend(t *testing.T) {
	both(t, func(t *testing.T, net *transport.Network) {
		const rounds = 100_000
		a, b := net.Join("a"), net.Join("b")
		defer a.Close()
		defer b.Close()
		n := 0 // one ball is in the game, so that nothing else guards it
		bounce := func(self coterie.Transport) func(coterie.NodeID, []byte) {
			return func(from coterie.NodeID, payload []byte) {
				if n++; n < rounds {
					_ = self.Send(from, payload)
				}
			}
		}
		a.Receive(bounce(a))
		b.Receive(bounce(b))
		require.NoError(t, a.Send("b", []byte("ball")))
		synctest.Wait()
		require.Equal(t, rounds, n)
	})
}

func TestNetworkToItself(t *testing.T) {
	both(t, func(t *testing.T, net *transport.Network) {
		a := net.Join("a")
		defer a.Close()
		n := 0
		a.Receive(func(_ coterie.NodeID, payload []byte) {
			if n++; n < 1000 {
				_ = a.Send("a", payload)
			}
		})
		require.NoError(t, a.Send("a", nil))
		synctest.Wait()
		require.Equal(t, 1000, n)
	})
}

func TestNetworkCutAndHeal(t *testing.T) {
	both(t, func(t *testing.T, net *transport.Network) {
		a, b, c := net.Join("a"), net.Join("b"), net.Join("c")
		defer a.Close()
		defer b.Close()
		defer c.Close()
		var mu sync.Mutex
		var got []string
		for _, node := range []coterie.Transport{a, b, c} {
			node.Receive(func(from coterie.NodeID, _ []byte) {
				mu.Lock()
				defer mu.Unlock()
				got = append(got, string(from+">"+node.LocalID()))
			})
		}
		sendAll := func() []string {
			got = nil
			for _, from := range []coterie.Transport{a, b, c} {
				for _, to := range []coterie.NodeID{"a", "b", "c"} {
					if to != from.LocalID() {
						require.NoError(t, from.Send(to, nil))
					}
				}
			}
			synctest.Wait()
			return got
		}
		net.Cut("a", "b")
		require.ElementsMatch(t, []string{"a>c", "b>c", "c>a", "c>b"}, sendAll())
		require.Equal(t, transport.NetworkMetrics{Sent: 6, Delivered: 4, Lost: 2}, net.Metrics())
		net.Heal("a", "b")
		require.Len(t, sendAll(), 6)
	})
}

func TestNetworkMayBeLeftAndJoinedAgain(t *testing.T) {
	both(t, func(t *testing.T, net *transport.Network) {
		a, b := net.Join("a"), net.Join("b")
		defer a.Close()
		n := 0
		count := func(coterie.NodeID, []byte) { n++ }
		b.Receive(count)
		require.NoError(t, a.Send("b", nil))
		synctest.Wait()
		require.NoError(t, b.Close())
		require.NoError(t, a.Send("b", nil), "a node that left is known, and may come back")
		b = net.Join("b")
		defer b.Close()
		b.Receive(count)
		require.NoError(t, a.Send("b", nil))
		synctest.Wait()
		require.Equal(t, 2, n)
		require.ErrorIs(t, a.Send("stranger", nil), transport.ErrUnknownPeer)
		require.Panics(t, func() { net.Join("b") })
		require.Panics(t, func() { net.Join("") })
	})
}

// A receiver that does not keep up costs its queue, and not without bound; nobody else waits for it.
// TestNetworkQueuesNothingForAClosingNode: Close waits for a handler, and meanwhile another node sends for the first time.
// A delivery that began now would outlast Close.
func TestNetworkQueuesNothingForAClosingNode(t *testing.T) {
	net := transport.NewNetwork(transport.NetworkConfig{})
	a, b, c := net.Join("a"), net.Join("b"), net.Join("c")
	defer a.Close()
	defer c.Close()
	entered, release, closed := make(chan struct{}), make(chan struct{}), make(chan error)
	a.Receive(func(coterie.NodeID, []byte) {})
	b.Receive(func(coterie.NodeID, []byte) { close(entered); <-release })
	require.NoError(t, a.Send("b", nil))
	<-entered
	go func() { closed <- b.Close() }()
	for b.Send("a", nil) == nil { // until Close has begun
		runtime.Gosched()
	}
	before := net.Metrics().Lost
	require.NoError(t, c.Send("b", nil))
	lost := net.Metrics().Lost - before
	close(release)
	require.NoError(t, <-closed)
	require.NotZero(t, lost)
}

func TestNetworkDropsWhenAQueueIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{QueueBytes: 1000})
		a, b, c := net.Join("a"), net.Join("b"), net.Join("c")
		defer a.Close()
		defer b.Close()
		defer c.Close()
		release, n := make(chan struct{}), 0
		b.Receive(func(from coterie.NodeID, _ []byte) {
			if from == "a" {
				<-release // what no handler should do
			}
			n++
		})
		require.NoError(t, a.Send("b", nil))
		synctest.Wait()
		for range 100 {
			require.NoError(t, a.Send("b", make([]byte, 36))) // counted as 100
		}
		require.Equal(t, uint64(90), net.Metrics().Dropped)
		require.NoError(t, c.Send("b", nil))
		synctest.Wait()
		require.Equal(t, 1, n, "c does not wait for a")
		close(release)
		synctest.Wait()
		require.Equal(t, 12, n)
	})
}

// A node that talks to thousands pays for each once: what a new peer costs does not grow with the number of the others.
func TestNetworkOfThousands(t *testing.T) {
	const n = 4000
	net := transport.NewNetwork(transport.NetworkConfig{Direct: true})
	var heard int
	var nodes []coterie.Transport
	for i := range n {
		nodes = append(nodes, net.Join(coterie.NodeID(fmt.Sprint(i))))
		nodes[i].Receive(func(coterie.NodeID, []byte) { heard++ })
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 3 {
		for i := range n {
			require.NoError(t, nodes[0].Send(coterie.NodeID(fmt.Sprint(i)), nil))
		}
	}
	runtime.ReadMemStats(&after)
	require.Equal(t, 3*n, heard)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(n*4<<10))
	for _, node := range nodes {
		require.NoError(t, node.Close())
	}
}

func TestNetworkDeliversNoSpareCapacity(t *testing.T) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	a, b := network.Join("a"), network.Join("b")
	defer a.Close()
	defer b.Close()
	got := make(chan []byte, 1)
	b.Receive(func(_ coterie.NodeID, payload []byte) { got <- payload })
	require.NoError(t, a.Send("b", habittest.Roomy("payload")))
	habittest.Append(t, <-got)
}

func TestDirectLinkSurvivesThePanicOfAHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{Direct: true})
		a, b := net.Join("a"), net.Join("b")
		var got []string
		b.Receive(func(_ coterie.NodeID, payload []byte) {
			got = append(got, string(payload))
			if len(got) == 1 {
				_ = a.Send("b", []byte("queued"))
				panic(habittest.ErrPanic)
			}
		})
		require.True(t, habittest.Survive(func() { _ = a.Send("b", []byte("first")) }))
		require.NoError(t, a.Send("b", []byte("later")))
		synctest.Wait()
		require.Equal(t, []string{"first", "queued", "later"}, got)
		require.Equal(t, transport.NetworkMetrics{Sent: 3, Delivered: 3}, net.Metrics())
		require.NoError(t, b.Close())
	})
}
