package gossip_test

import (
	"context"
	"encoding"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// pods runs nodes on a network with the payload limit of a datagram, and counts their bytes.
type pods struct {
	*transport.Network
	t     *testing.T
	links map[id]coterie.Transport
	bytes atomic.Int64
	delay time.Duration
	limit int
}

func withPods(t *testing.T, test func(t *testing.T, g *pods)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, &pods{Network: transport.NewNetwork(transport.NetworkConfig{}), t: t, links: map[id]coterie.Transport{}, limit: 1200})
	})
}

type datagrams struct {
	coterie.Transport
	pods *pods
}

func (d datagrams) Send(to id, payload []byte) error {
	if len(payload) > d.pods.limit {
		return coterie.ErrTooLarge
	}
	d.pods.bytes.Add(int64(len(payload)))
	if d.pods.delay == 0 {
		return d.Transport.Send(to, payload)
	}
	time.AfterFunc(d.pods.delay, func() { _ = d.Transport.Send(to, payload) }) // an error is a loss
	return nil
}

func (g *pods) start(cfg gossip.Config) *gossip.Node {
	if g.links[cfg.ID] == nil {
		link := g.Join(cfg.ID)
		g.t.Cleanup(func() { require.NoError(g.t, link.Close()) })
		g.links[cfg.ID] = datagrams{link, g}
	}
	cfg.Transport = g.links[cfg.ID]
	node, err := gossip.Start(cfg)
	require.NoError(g.t, err)
	g.t.Cleanup(func() { require.NoError(g.t, node.Close()) })
	return node
}

// counter is a node with its state.
type counter struct {
	*gossip.Node
	t    *testing.T
	hits crdt.GCounter
}

func (g *pods) counterWith(cfg gossip.Config) *counter {
	c := &counter{t: g.t}
	cfg.State = gossip.State(&c.hits)
	c.Node = g.start(cfg)
	return c
}

func (g *pods) counter(name id, peers ...id) *counter {
	return g.counterWith(gossip.Config{ID: name, Peers: peers, Group: "test", Dynamic: true, Seed: 1})
}

func (c *counter) incAs(writer id, n uint64) error {
	return c.Update(c.t.Context(), func() (encoding.BinaryMarshaler, error) { return c.hits.Inc(writer, n), nil })
}

func (c *counter) inc(n uint64) { require.NoError(c.t, c.incAs(c.Writer(), n)) }

func (c *counter) value() (n int) {
	require.NoError(c.t, c.View(c.t.Context(), func() { n = int(c.hits.Value()) }))
	return n
}

func minute(t *testing.T) context.Context { return within(t, time.Minute) }

func within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

func pastWriter(i int) id { return id(fmt.Sprintf("checkout-7d9f8c6b5d-%05d~0123456789abc", i)) }

func TestPodRestartsUnderItsNameWithoutADisk(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		b := g.counter("b", "a")
		for round := 1; round <= 3; round++ {
			a := g.counter("a")
			a.inc(50) // before it knows its earlier changes
			require.ErrorContains(t, a.incAs("a", 1), "Node.Writer")
			require.ErrorContains(t, a.incAs("shared", 1), "Node.Writer")
			require.NoError(t, a.SetPeers("a", "b"))
			require.NoError(t, a.CatchUp(minute(t)))
			require.Equal(t, 50*round, a.value())
			require.NoError(t, a.Drain(minute(t)))
			require.ErrorIs(t, a.incAs(a.Writer(), 1), coterie.ErrClosed)
			require.NoError(t, a.Close())
			require.Equal(t, 50*round, b.value())
		}
	})
}

func TestRemovalWinsAfterAPartition(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		var x, y crdt.RWSet[string]
		a := g.start(gossip.Config{ID: "a", Peers: []id{"b"}, State: gossip.State(&x), Group: "test", Dynamic: true})
		b := g.start(gossip.Config{ID: "b", Peers: []id{"a"}, State: gossip.State(&y), Group: "test", Dynamic: true})
		require.NoError(t, a.CatchUp(minute(t)))
		require.NoError(t, a.SetPeers())
		require.NoError(t, b.SetPeers())
		update(t, a, func() (encoding.BinaryMarshaler, error) { return x.Remove(a.Writer(), "banned"), nil })
		update(t, b, func() (encoding.BinaryMarshaler, error) { return y.Add(b.Writer(), "banned"), nil })
		update(t, b, func() (encoding.BinaryMarshaler, error) { return y.Add(b.Writer(), "kept"), nil })
		time.Sleep(time.Minute)
		require.NoError(t, a.SetPeers("b"))
		require.NoError(t, b.SetPeers("a"))
		require.NoError(t, b.Drain(minute(t)))
		require.NoError(t, a.Close())
		require.False(t, x.Contains("banned"))
		require.True(t, x.Contains("kept"))
	})
}

func TestCatchUpWaitsForEachPeer(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		old := g.counter("old")
		require.ErrorContains(t, old.CatchUp(minute(t)), "SetPeers was not called")
		require.NoError(t, old.SetPeers("old"))
		require.NoError(t, old.CatchUp(minute(t)), "the first node")
		require.NoError(t, old.SetPeers("dead"))
		require.NoError(t, old.CatchUp(minute(t)), "a ready node stays ready")
		old.inc(7)
		a := g.counter("a", "old", "dead")
		require.NoError(t, a.SetPeers())
		require.ErrorContains(t, a.CatchUp(minute(t)), "all peers were removed")

		g.counter("empty", "a", "old")
		require.NoError(t, a.SetPeers("empty", "old", "dead"))
		err := a.CatchUp(minute(t))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, `["dead" "old"]`)

		require.NoError(t, old.SetPeers("a"))
		require.NoError(t, a.CatchUp(minute(t)), "in the end one ready peer is enough")
		require.Equal(t, 7, a.value())
	})
}

func TestDrainNeedsAPeerThatStays(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		a, b := g.counter("a", "b"), g.counter("b", "a")
		b.inc(5)
		require.NoError(t, b.Drain(minute(t)))
		a.inc(1)
		require.ErrorIs(t, a.Drain(minute(t)), context.DeadlineExceeded)
		c := g.counter("c", "a", "dead")
		require.Error(t, c.CatchUp(within(t, time.Second)))
		require.NoError(t, a.SetPeers("c"))
		require.ErrorIs(t, a.Drain(within(t, 5*time.Second)), context.DeadlineExceeded, "c is not ready")
		require.NoError(t, a.Drain(minute(t)))
		require.Equal(t, 6, c.value(), "with the changes of b")
	})
}

func TestWaitsEndWithTheNode(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		a, b := g.counter("a", "dead"), g.counter("b", "dead")
		time.AfterFunc(time.Second, func() { _ = a.Close() })
		require.ErrorIs(t, a.CatchUp(minute(t)), coterie.ErrClosed)
		require.ErrorIs(t, a.SetPeers(), coterie.ErrClosed)
		time.AfterFunc(time.Second, func() { _ = b.Evict(t.Context(), "b") })
		require.ErrorIs(t, b.Drain(minute(t)), gossip.ErrEvicted)
	})
}

// The nodes switch one by one, and back. The first deploy also names the group.
func TestFixedGroupBecomesDynamic(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		configs := []gossip.Config{
			{ID: "a", Peers: []id{"b"}, Journal: new(host.MemoryJournal)},
			{ID: "b", Peers: []id{"a"}, Journal: new(host.MemoryJournal)},
		}
		nodes := []*counter{g.counterWith(configs[0]), g.counterWith(configs[1])}
		require.ErrorContains(t, nodes[0].SetPeers("c"), "Config.Dynamic")
		for round := range 6 {
			i := round % 2
			nodes[i].inc(1)
			require.NoError(t, nodes[i].Drain(minute(t)))
			require.Equal(t, round+1, nodes[1-i].value())
			require.NoError(t, nodes[i].Close())
			configs[i].Dynamic = !configs[i].Dynamic
			configs[i].Group = "shop"
			configs[i].UnsafeAcceptUnnamed = round < 2
			nodes[i] = g.counterWith(configs[i])
			require.NoError(t, nodes[i].CatchUp(minute(t)))
		}
	})
}

func TestNewPodGetsTheStateOnce(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		g.limit = 1 << 20
		g.delay = 10 * time.Millisecond
		names := []id{"a", "b", "c", "d", "e"}
		var hits crdt.GCounter
		for i := range 1000 {
			hits.Inc(pastWriter(i), 1000)
		}
		size := len(encode(t, hits))
		require.InDelta(t, 42_000, size, 1000, "the package comment states this size")
		for _, name := range names {
			own := hits.Clone()
			node := g.start(gossip.Config{ID: name, State: gossip.State(&own), Group: "test", Dynamic: true})
			require.NoError(t, node.SetPeers(append(names, "new")...))
		}
		fresh := g.counter("new", names...)
		require.NoError(t, fresh.CatchUp(minute(t)))
		require.Equal(t, 1_000_000, fresh.value())
		require.Less(t, int(g.bytes.Load()), 2*size)
	})
}

// costs returns the bytes of 100 changes, and of 100 idle seconds, after a number of past members.
func costs(t *testing.T, dynamic bool, past int) (changes, idle int64) {
	withPods(t, func(t *testing.T, g *pods) {
		var x, y crdt.RWSet[int]
		for i := range past {
			x.Add(pastWriter(i), i)
		}
		start := func(name, peer id, set *crdt.RWSet[int]) *gossip.Node {
			return g.start(gossip.Config{
				ID: name, Peers: []id{peer}, State: gossip.State(set), Group: "test", Dynamic: dynamic, Journal: new(host.MemoryJournal),
			})
		}
		a, b := start("a", "b", &x), start("b", "a", &y)
		for i := range past {
			require.NoError(t, a.Evict(t.Context(), pastWriter(i)))
		}
		require.NoError(t, b.CatchUp(minute(t)))
		time.Sleep(30*time.Second + time.Nanosecond) // the changes below must fall between two comparisons
		require.ErrorIs(t, b.Join(t.Context(), pastWriter(0)), gossip.ErrEvicted)
		g.bytes.Store(0)
		time.Sleep(100 * time.Second)
		idle = g.bytes.Swap(0)
		for i := range 100 {
			update(t, a, func() (encoding.BinaryMarshaler, error) { return x.Add(a.Writer(), -1-i), nil })
			synctest.Wait()
		}
		changes = g.bytes.Load()
		require.NoError(t, b.Close())
		require.Equal(t, past+100, y.Len())
	})
	return changes, idle
}

func TestMessagesDoNotGrowWithPastMembers(t *testing.T) {
	testsize.Long(t)
	for _, dynamic := range []bool{false, true} {
		firstChanges, firstIdle := costs(t, dynamic, 1)
		changes, idle := costs(t, dynamic, 300)
		require.InEpsilon(t, firstChanges, changes, 0.1, "dynamic: %v", dynamic)
		require.InEpsilon(t, firstIdle, idle, 0.1, "dynamic: %v", dynamic)
	}
}
