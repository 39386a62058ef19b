package swim_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/udp"
	"github.com/stretchr/testify/require"
)

// startReal starts a member over UDP and TCP on loopback.
func startReal(t *testing.T, id coterie.NodeID, seeds map[coterie.NodeID]string, shape func(*swim.Config)) (*swim.Node, *udp.Transport) {
	t.Helper()
	var network *udp.Transport
	for attempt := 0; network == nil; attempt++ {
		stream, err := tcp.Start(tcp.Config{ID: id, Listen: "127.0.0.1:0", AcceptUnknown: true})
		require.NoError(t, err)
		network, err = udp.Start(udp.Config{
			ID: id, Listen: stream.Addr().String(), Peers: seeds, Stream: stream, StreamIdle: time.Second,
		})
		if err != nil {
			require.NoError(t, stream.Close())
			require.Less(t, attempt, 20, err)
		}
	}
	cfg := swim.Config{ID: id, Group: "test", Transport: network}
	for seed := range seeds {
		cfg.Seeds = append(cfg.Seeds, seed)
	}
	if shape != nil {
		shape(&cfg)
	}
	node, err := swim.Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, node.Close())
		require.NoError(t, network.Close())
	})
	return node, network
}

// eventually polls until a condition holds, on a machine that has other things to do.
func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(60 * time.Second); !condition(); <-tick.C {
		require.True(t, time.Now().Before(end), what)
	}
}

func alive(n *swim.Node) (count int) {
	for _, m := range n.Members() {
		if m.State == membership.Alive && m.Err == nil {
			count++
		}
	}
	return count
}

// Real sockets: members find each other by one seed, with metadata that is small and large; goroutines are few; one
// that closes without a goodbye is found out, one that leaves is not taken for failed.
func TestOverUDPAndTCP(t *testing.T) {
	const n = 6
	before := runtime.NumGoroutine()
	key := []byte("0123456789abcdef")
	nodes := make([]*swim.Node, n)
	seeds := map[coterie.NodeID]string{}
	for i := range nodes {
		id := coterie.NodeID(fmt.Sprint("m", i))
		var network *udp.Transport
		nodes[i], network = startReal(t, id, seeds, func(c *swim.Config) {
			c.Keys = [][]byte{key}
			c.ProbeInterval = 100 * time.Millisecond
			c.SyncInterval = 500 * time.Millisecond // gossip can miss a member
			c.SuspicionMult = 10
			if c.Meta = []byte("small"); i == 1 {
				c.Meta = make([]byte, 50_000)
			}
		})
		if i == 0 {
			seeds = map[coterie.NodeID]string{id: network.Addr().String()}
		}
	}
	for _, node := range nodes {
		eventually(t, "not all see all", func() bool { return alive(node) == n })
	}
	m, ok := nodes[5].Member("m1")
	require.True(t, ok)
	require.Len(t, m.Meta, 50_000)
	eventually(t, "more than 4 goroutines each", func() bool { return runtime.NumGoroutine()-before <= 4*n })

	require.NoError(t, nodes[4].Leave(t.Context()))
	require.NoError(t, nodes[4].Leave(t.Context()))
	require.NoError(t, nodes[4].Close())
	require.NoError(t, nodes[3].Close())
	for _, node := range nodes[:3] {
		eventually(t, "the end of m3 is not noticed", func() bool {
			left, _ := node.Member("m4")
			gone, _ := node.Member("m3")
			return left.State == membership.Left && gone.State == membership.Unreachable
		})
	}
	require.ErrorIs(t, nodes[3].Broadcast(t.Context(), nil), coterie.ErrClosed)
	require.ErrorIs(t, nodes[3].Join(t.Context(), "m0"), coterie.ErrClosed)
}

// In a bubble a node's whole life takes no time.
func TestNodesInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		nodes := map[coterie.NodeID]*swim.Node{}
		for _, id := range []coterie.NodeID{"a", "b", "c", "d", "e"} {
			node, err := swim.Start(swim.Config{ID: id, Group: "test", Transport: network.Join(id), Meta: []byte(`{"zone":1}`)})
			require.NoError(t, err)
			nodes[id] = node
			defer node.Close()
			if id != "a" {
				require.NoError(t, node.Join(t.Context(), "a"))
			}
		}
		time.Sleep(5 * time.Second)
		for id, node := range nodes {
			require.Equal(t, 5, alive(node), id)
		}

		// A watcher hears of everyone, then of changes.
		var mu sync.Mutex
		said := map[coterie.NodeID]coterie.Liveness{}
		cancel := nodes["a"].Watch(func(id coterie.NodeID, l coterie.Liveness) {
			mu.Lock()
			defer mu.Unlock()
			said[id] = l
		})
		require.Len(t, said, 5)

		// Typed metadata and events, ended by break.
		type meta struct{ Zone int }
		group := membership.As(nodes["a"], membership.JSON[meta]())
		require.Equal(t, 1, group.Members()[3].Meta.Zone)
		require.NoError(t, membership.As(nodes["d"], membership.JSON[meta]()).Update(t.Context(), meta{Zone: 2}))
		for e := range group.Events() {
			if e.Member.ID == "d" && e.Member.Meta.Zone == 2 {
				break
			}
		}

		heard := make(chan swim.Message, 10)
		nodes["c"].Receive(func(m swim.Message) { heard <- m })
		for tries := 0; len(heard) == 0; tries++ { // gossip can miss a member
			require.Less(t, tries, 5)
			require.NoError(t, nodes["b"].Broadcast(t.Context(), []byte("hello")))
			time.Sleep(5 * time.Second)
		}
		require.Equal(t, swim.Message{From: "b", Payload: []byte("hello")}, <-heard)
		nodes["c"].Receive(nil)

		kept := nodes["a"].Members()
		require.NoError(t, nodes["e"].Close())
		time.Sleep(time.Minute)
		require.Equal(t, membership.Alive, kept[4].State, "a snapshot does not change")
		mu.Lock()
		require.Equal(t, coterie.Dead, said["e"])
		mu.Unlock()
		cancel()
		require.NoError(t, nodes["a"].Remove(t.Context(), "e"))
		m, _ := nodes["a"].Member("e")
		require.Equal(t, membership.Dead, m.State)
		require.NoError(t, nodes["a"].SetKeys(t.Context()))
		require.Error(t, nodes["a"].SetKeys(t.Context(), []byte("short")))
		require.Positive(t, nodes["a"].Metrics().Probes)

		done := make(chan struct{})
		go func() {
			defer close(done)
			for range nodes["a"].Events() {
			}
		}()
		synctest.Wait()
		require.NoError(t, nodes["a"].Close())
		<-done
		require.NoError(t, nodes["a"].Err())
		<-nodes["a"].Done()

		ctx, cancelJoin := context.WithTimeout(t.Context(), time.Second)
		defer cancelJoin()
		err := nodes["b"].Join(ctx, "nobody")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.EqualError(t, err, "swim: join: no response from [nobody]: context deadline exceeded")
	})
}

func TestStartChecksTheTransport(t *testing.T) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	_, err := swim.Start(swim.Config{ID: "a", Group: "test", Transport: network.Join("b")})
	require.ErrorContains(t, err, "Config.ID")
	everywhere, err := udp.Start(udp.Config{ID: "a", Listen: "0.0.0.0:0", Insecure: true})
	require.NoError(t, err)
	defer everywhere.Close()
	_, err = swim.Start(swim.Config{ID: "a", Group: "test", Transport: everywhere})
	require.ErrorContains(t, err, "Config.Address")
}

// udpMember starts a member over datagrams alone.
func udpMember(t *testing.T, id coterie.NodeID, peers map[coterie.NodeID]string, shape func(*swim.Config)) (*swim.Node, *udp.Transport) {
	t.Helper()
	network, err := udp.Start(udp.Config{ID: id, Listen: "127.0.0.1:0", Peers: peers})
	require.NoError(t, err)
	cfg := swim.Config{ID: id, Transport: network, Keys: [][]byte{[]byte("0123456789abcdef")}}
	for seed := range peers {
		cfg.Seeds = append(cfg.Seeds, seed)
	}
	if shape != nil {
		shape(&cfg)
	}
	node, err := swim.Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, node.Close())
		require.NoError(t, network.Close())
	})
	return node, network
}

// A member returns under its name at another address, after a goodbye and after a crash, and whichever of its two incarnations
// has the larger number.
func TestReturnAtAnotherAddress(t *testing.T) {
	for _, leaves := range []bool{true, false} {
		for _, seeds := range [][2]uint64{{1, 2}, {2, 1}} {
			a, network := udpMember(t, "a", nil, nil)
			peers := map[coterie.NodeID]string{"a": network.Addr().String()}
			old, oldNetwork := udpMember(t, "b", peers, func(c *swim.Config) { c.Seed = seeds[0] })
			require.NoError(t, old.Join(t.Context()))
			if leaves {
				require.NoError(t, old.Leave(t.Context()))
			}
			require.NoError(t, old.Close())
			require.NoError(t, oldNetwork.Close())

			again, at := udpMember(t, "b", peers, func(c *swim.Config) { c.Seed = seeds[1] })
			begin := time.Now()
			require.NoError(t, again.Join(t.Context()))
			t.Logf("leaves %v, lives %v: back after %v", leaves, seeds, time.Since(begin))
			m, _ := a.Member("b") // its state is not checked: on a busy machine b may be suspected again
			require.Equal(t, at.Addr().String(), m.Address)
		}
	}
}

// The seed's id need not be known, also where packets are encrypted for one receiver.
func TestJoinByAddress(t *testing.T) {
	_, network := udpMember(t, "a", nil, nil)
	at := transport.At(network.Addr().String())
	b, _ := udpMember(t, "b", nil, func(c *swim.Config) { c.Seeds = []coterie.NodeID{at} })
	eventually(t, "b does not find a", func() bool { return alive(b) == 2 })
	c, _ := udpMember(t, "c", nil, nil)
	require.NoError(t, c.Join(t.Context(), at))
	require.GreaterOrEqual(t, alive(c), 2)
	require.NoError(t, c.Join(t.Context(), at), "and again, now that c is in the group")
}

// Without a stream a view goes in parts that fit the transport's limit, which may be below Config.MaxPacket.
func TestLargeGroupWithoutAStream(t *testing.T) {
	const n = 60
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{MaxPayload: 1200})
		nodes := make([]*swim.Node, n)
		for i := range nodes {
			cfg := swim.Config{ID: coterie.NodeID(fmt.Sprintf("member-%02d", i)), Group: "test", Seed: uint64(i + 1), Meta: make([]byte, 200)}
			cfg.Transport = network.Join(cfg.ID)
			if i > 0 {
				cfg.Seeds = []coterie.NodeID{"member-00"}
			}
			var err error
			nodes[i], err = swim.Start(cfg)
			require.NoError(t, err)
			defer nodes[i].Close()
		}
		time.Sleep(30 * time.Second)
		for _, node := range nodes {
			for wait := 0; wait < 10 && alive(node) < n; wait++ { // gossip can miss a member, and a later exchange of views has it
				time.Sleep(30 * time.Second)
			}
			require.Equal(t, n, alive(node))
			require.Zero(t, node.Metrics().Failures)
		}
	})
}

// A seed that was replaced is looked up by its first name again, though it has said another address since.
func TestMovedSeedIsLookedUpAgain(t *testing.T) {
	seed, at := udpMember(t, "a", nil, func(c *swim.Config) { c.ProbeInterval = 50 * time.Millisecond })
	port := at.Addr().(*net.UDPAddr).Port
	b, network := udpMember(t, "b", map[coterie.NodeID]string{"a": fmt.Sprintf("localhost:%d", port)}, func(c *swim.Config) {
		c.ProbeInterval, c.RetryInterval = 50*time.Millisecond, 100*time.Millisecond
	})
	require.NoError(t, b.Join(t.Context()))
	require.NoError(t, seed.Update(t.Context(), []byte("moves"))) // its address comes along
	eventually(t, "no address", func() bool { return network.Peer("a") == at.Addr().String() })
	require.NoError(t, seed.Close())
	eventually(t, "the name is not looked up", func() bool { return network.Peer("a") == fmt.Sprintf("localhost:%d", port) })
	require.NoError(t, at.Close())

	// Another process has the name now, and knows nobody.
	back, err := udp.Start(udp.Config{ID: "a", Listen: fmt.Sprintf("127.0.0.1:%d", port)})
	require.NoError(t, err)
	defer back.Close()
	again, err := swim.Start(swim.Config{ID: "a", Transport: back, Keys: [][]byte{[]byte("0123456789abcdef")}})
	require.NoError(t, err)
	defer again.Close()
	eventually(t, "b does not find the new a", func() bool { return alive(b) == 2 && alive(again) == 2 })
}

func TestLeaveNeedsNoLivingContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		start := func(id coterie.NodeID, seeds ...coterie.NodeID) *swim.Node {
			link := network.Join(id)
			node, err := swim.Start(swim.Config{ID: id, Group: "test", Transport: link, Seeds: seeds})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, errors.Join(node.Close(), link.Close())) })
			return node
		}
		a, b := start("a"), start("b", "a")
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, b.Leave(ctx), context.Canceled)
		time.Sleep(5 * time.Second)
		m, _ := a.Member("b")
		require.Equal(t, membership.Left, m.State)
	})
}
