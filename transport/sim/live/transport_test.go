package live_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/transporttest"
)

// ids returns one node for each letter.
func ids(letters string) (nodes []coterie.NodeID) {
	for _, letter := range letters {
		nodes = append(nodes, coterie.NodeID(letter))
	}
	return nodes
}

// cluster has the nodes a, b and c in memory. The targets are b and c.
type cluster struct {
	*live.Faults
	t       *testing.T
	network *transport.Network
	nodes   map[coterie.NodeID]coterie.Transport

	mu       sync.Mutex
	arrivals map[string][]time.Time // by sender and receiver, "ab"
}

func newCluster(t *testing.T, cfg live.Config, wrapped string) *cluster {
	t.Helper()
	cfg.Nodes, cfg.Targets = ids("abc"), ids("bc")
	faults, err := live.NewFaults(cfg)
	require.NoError(t, err)
	c := &cluster{
		Faults: faults, t: t, network: transport.NewNetwork(transport.NetworkConfig{Direct: true}),
		nodes: map[coterie.NodeID]coterie.Transport{}, arrivals: map[string][]time.Time{},
	}
	for _, id := range cfg.Nodes {
		c.attach(c.network.Join(id))
	}
	for _, id := range ids(wrapped) {
		c.attach(faults.Transport(c.nodes[id]))
	}
	return c
}

func (c *cluster) attach(node coterie.Transport) {
	c.nodes[node.LocalID()] = node
	c.t.Cleanup(func() { node.Close() })
	node.Receive(func(from coterie.NodeID, _ []byte) {
		c.mu.Lock()
		defer c.mu.Unlock()
		link := string(from + node.LocalID())
		c.arrivals[link] = append(c.arrivals[link], time.Now())
	})
}

// take returns and forgets the arrivals.
func (c *cluster) take() (arrivals map[string][]time.Time) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	arrivals, c.arrivals = c.arrivals, map[string][]time.Time{}
	return arrivals
}

// probe sends one message on each link, and lists the delays on the disturbed links.
func (c *cluster) probe() (disturbed string) {
	c.take()
	start, links := time.Now(), []string{"ab", "ac", "ba", "bc", "ca", "cb"}
	for _, link := range links {
		require.NoError(c.t, c.nodes[ids(link)[0]].Send(ids(link)[1], nil))
	}
	time.Sleep(5 * time.Second)
	arrivals := c.take()
	for _, link := range links {
		var delays []time.Duration
		for _, at := range arrivals[link] {
			delays = append(delays, at.Sub(start))
		}
		if text := fmt.Sprint(delays); text != "[0s]" {
			disturbed += link + text
		}
	}
	return disturbed
}

// hold keeps a fault until heal is called.
func (c *cluster) hold(fault sim.Fault) (heal func() live.Report) {
	fault.Duration = time.Hour
	ctx, cancel := context.WithCancel(c.t.Context())
	var report live.Report
	done := make(chan error, 1)
	go func() {
		var err error
		report, err = c.Run(ctx, sim.Schedule{fault})
		done <- err
	}()
	synctest.Wait()
	return func() live.Report {
		cancel()
		require.ErrorIs(c.t, <-done, context.Canceled)
		return report
	}
}

func latency(d time.Duration) *sim.Link { return &sim.Link{Latency: sim.Fixed(d)} }

func TestFaultsTouchOnlyTheLinksOfTheirTarget(t *testing.T) {
	twice := &sim.Link{Latency: sim.Fixed(time.Second), Duplicate: 1}
	for want, fault := range map[string]sim.Fault{
		"ac[]bc[]ca[]cb[]": {Kind: sim.FaultPartition, Nodes: ids("c")},
		"ac[]":             {Kind: sim.FaultCut, Nodes: ids("a"), To: ids("c")},
		"ca[]cb[]":         {Kind: sim.FaultLink, Nodes: ids("c"), Link: &sim.Link{Loss: 1}},
		"ac[1s]bc[1s]":     {Kind: sim.FaultLink, To: ids("c"), Link: latency(time.Second)},
		"cb[1s 2s]":        {Kind: sim.FaultLink, Nodes: ids("c"), To: ids("b"), Link: twice},
		"ca[50ms]cb[50ms]": {Kind: sim.FaultFar, Nodes: ids("c")},
	} {
		for _, wrapped := range []string{"c", "abc"} {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, live.Config{}, wrapped)
				heal := c.hold(fault)
				require.Equal(t, want, c.probe())
				heal()
				require.Empty(t, c.probe())
			})
		}
	}
}

// See Shopify/toxiproxy#148.
func TestFaultHoldsForNewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, live.Config{}, "c")
		defer c.hold(sim.Fault{Kind: sim.FaultLink, Nodes: ids("c"), Link: latency(time.Second)})()
		c.nodes["c"].Send("a", nil)
		require.NoError(t, c.nodes["c"].Close())
		require.ErrorIs(t, c.nodes["c"].Send("a", nil), coterie.ErrClosed)
		c.attach(c.Transport(c.network.Join("c")))
		require.Equal(t, "ca[1s]cb[1s]", c.probe())
	})
}

func TestLossFollowsTheSeed(t *testing.T) {
	lost := func(seed uint64) (n uint64) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, live.Config{Seed: seed}, "abc")
			heal := c.hold(sim.Fault{Kind: sim.FaultLink, Nodes: ids("c"), Link: &sim.Link{Loss: 0.3}})
			for range 1000 {
				c.nodes["c"].Send("a", nil)
			}
			heal()
			n = c.Metrics().Lost
			require.Len(t, c.take()["ca"], 1000-int(n))
		})
		return n
	}
	require.InDelta(t, 300, lost(1), 50)
	require.Equal(t, lost(1), lost(1))
	require.NotEqual(t, lost(1), lost(2))
}

func TestDelayedBytesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, live.Config{}, "c")
		defer c.hold(sim.Fault{Kind: sim.FaultLink, Nodes: ids("c"), Link: latency(time.Minute)})()
		payload := make([]byte, 1<<20)
		for range 40 {
			c.nodes["c"].Send("a", payload)
		}
		require.EqualValues(t, 9, c.Metrics().Lost)
	})
}

// See Shopify/toxiproxy#159 and #210.
func TestHealingDoesNotWaitForAStuckConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, live.Config{}, "c")
		stuck := make(chan byte)
		c.nodes["c"].Receive(func(_ coterie.NodeID, payload []byte) { stuck <- payload[0] })
		heal := c.hold(sim.Fault{Kind: sim.FaultLink, To: ids("c"), Link: latency(time.Second)})
		c.nodes["a"].Send("c", []byte{1})
		time.Sleep(2 * time.Second)
		c.nodes["a"].Send("c", []byte{2})
		start := time.Now()
		heal()
		c.nodes["a"].Send("c", []byte{3}) // must wait for its turn
		require.Equal(t, []byte{1, 2, 3}, []byte{<-stuck, <-stuck, <-stuck})
		require.Zero(t, time.Since(start))
	})
}

func TestWrapperAllocatesNothingWithoutAFault(t *testing.T) {
	if testsize.Race() {
		t.Skip("the race detector allocates")
	}
	c := newCluster(t, live.Config{}, "abc")
	c.nodes["b"].Receive(func(coterie.NodeID, []byte) {})
	require.Zero(t, testing.AllocsPerRun(1000, func() { c.nodes["a"].Send("b", nil) }))
}

func TestWrappersKeepTheOptionalMethodsOfTCP(t *testing.T) {
	below, err := tcp.Start(tcp.Config{ID: "c", Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	faulty := newCluster(t, live.Config{}, "").Transport(below)
	defer faulty.Close()
	require.Implements(t, (*transport.PartsSender)(nil), faulty)
	capture, err := live.NewCapture(faulty, live.CaptureConfig{Nodes: ids("abc")})
	require.NoError(t, err)
	for _, wrapped := range []coterie.Transport{faulty, capture} {
		listener, _ := coterie.As[transport.Listener](wrapped)
		require.Same(t, below, listener)
		book, _ := coterie.As[transport.PeerBook](wrapped)
		require.Same(t, below, book)
	}
}

// TestWrappersPassOnAllAddresses: by SetPeer alone a node would lose the address to fall back to.
func TestWrappersPassOnAllAddresses(t *testing.T) {
	for _, name := range []string{"faults", "capture"} {
		below := &locating{Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("c")}
		wrapped := newCluster(t, live.Config{}, "").Transport(below)
		if name == "capture" {
			var err error
			wrapped, err = live.NewCapture(wrapped, live.CaptureConfig{Nodes: ids("abc")})
			require.NoError(t, err)
		}
		require.NoError(t, transport.Locator(wrapped).LocatePeer("a", []string{"logged:1", "configured:1"}, false))
		require.Equal(t, []string{"logged:1", "configured:1"}, below.addresses, name)
		require.Nil(t, wrapped.(transport.SideCarrier).Side(), name)
		require.NoError(t, wrapped.Close())
	}
}

// locating notes the addresses of the last LocatePeer.
type locating struct {
	coterie.Transport
	addresses []string
}

func (l *locating) LocatePeer(_ coterie.NodeID, addresses []string, _ bool) error {
	l.addresses = addresses
	return nil
}

func TestSideOfAWrappedChannelHasTheFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, live.Config{}, "")
		var wrapped coterie.Transport
		for _, id := range ids("abc") {
			channel := transport.NewMux(c.nodes[id]).Channel(7)
			if id == "c" {
				wrapped = c.Transport(channel)
				channel = wrapped
			}
			c.attach(channel.(transport.SideCarrier).Side())
		}
		require.Same(t, c.nodes["c"], wrapped.(transport.SideCarrier).Side())
		heal := c.hold(sim.Fault{Kind: sim.FaultPartition, Nodes: ids("c")})
		require.Equal(t, "ac[]bc[]ca[]cb[]", c.probe())
		heal()
		require.Empty(t, c.probe())
		require.NoError(t, wrapped.Close())
		require.ErrorIs(t, c.nodes["c"].Send("a", nil), coterie.ErrClosed)
	})
}

func TestWrappedTransportsConform(t *testing.T) {
	for _, name := range []string{"faults", "capture"} {
		t.Run(name, func(t *testing.T) {
			transporttest.Run(t, func(t *testing.T, nodes ...coterie.NodeID) *transporttest.Cluster {
				const limit = 1 << 17
				network := transport.NewNetwork(transport.NetworkConfig{MaxPayload: limit})
				faults, err := live.NewFaults(live.Config{Nodes: nodes, Targets: nodes})
				require.NoError(t, err)
				c := &transporttest.Cluster{MaxPayload: limit}
				c.Move = func(t *testing.T, index int) coterie.Transport {
					wrapped := faults.Transport(network.Join(nodes[index]))
					if name == "faults" {
						return wrapped
					}
					capture, err := live.NewCapture(wrapped, live.CaptureConfig{Nodes: nodes, Limit: 100})
					require.NoError(t, err)
					c.MaxPayload = limit - capture.HeaderSize()
					return capture
				}
				for i := range nodes {
					c.Nodes = append(c.Nodes, c.Move(t, i))
				}
				return c
			})
		})
	}
}
