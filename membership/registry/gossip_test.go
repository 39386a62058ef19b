package registry

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

// process is a member with its registry.
type process struct {
	*Gossip
	t       *testing.T
	node    *swim.Node
	id      coterie.NodeID
	network *transport.Network
}

func inGroup(t *testing.T, test func(t *testing.T, a, b, c process)) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		start := func(id coterie.NodeID, seeds ...coterie.NodeID) process {
			link := network.Join(id)
			node, err := swim.Start(swim.Config{ID: id, Group: "test", Transport: link, Seeds: seeds, Seed: uint64(id[0])})
			require.NoError(t, err)
			g, err := New(Config{Group: node})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, errors.Join(g.Close(t.Context()), node.Close(), link.Close())) })
			return process{g, t, node, id, network}
		}
		a, b, c := start("a"), start("b", "a"), start("c", "a")
		settle()
		test(t, a, b, c)
	})
}

// settle lets enough virtual time pass for gossip and failure detection.
func settle() { time.Sleep(time.Minute) }

func (p process) register(in Instance) *Registration {
	reg, err := p.Register(p.t.Context(), in)
	require.NoError(p.t, err)
	return reg
}

func (p process) sees() string { return ids(find(p.t, p, orders)) }

// links cuts or heals all links of the process.
func (p process) links(change func(*transport.Network, coterie.NodeID, coterie.NodeID)) {
	for _, other := range []coterie.NodeID{"a", "b", "c"} {
		change(p.network, p.id, other)
	}
}

func TestAWatchGivesAFullListAndThenEachChange(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, _ process) {
		a.register(instance("x"))
		next := pull(t, a.Watch(t.Context(), orders))
		require.Equal(t, "x", ids(next().Instances))
		mine := b.register(instance("y"))
		require.EqualValues(t, "b", next().Instances[1].Node)
		began := time.Now()
		require.NoError(t, mine.Close(t.Context()))
		require.NoError(t, mine.Close(t.Context()))
		require.Equal(t, 500*time.Millisecond, time.Since(began), "it drains once")
		require.Equal(t, []string{"y"}, next().Left)
		require.Empty(t, find(t, a, Query{Service: "other"}))
	})
}

// hashicorp/consul#1790.
func TestADeadHostDoesNotStayHealthy(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, _ process) {
		in := instance("x")
		in.Check = &Check{Probe: func(context.Context, string) error { return nil }}
		mine := b.register(in)
		settle()
		next := pull(t, a.Watch(t.Context(), orders))
		require.Len(t, next().Instances, 1)
		b.node.Close()
		settle()
		require.Equal(t, List{Instances: []Instance{}}, next(), "lost, without a goodbye")
		require.ErrorIs(t, mine.Err(), coterie.ErrClosed)
	})
}

func TestHealthChangesAfterSeveralEqualResultsAndAHungProbeFails(t *testing.T) {
	inGroup(t, func(t *testing.T, a, _, _ process) {
		const results, want = "+-++--+---+-++", "...xxxxxx....x" + "xx...."
		var probes atomic.Int64
		in := instance("x")
		in.Check = &Check{Timeout: time.Millisecond, Probe: func(context.Context, string) error {
			if i := int(probes.Add(1)) - 1; i >= len(results) {
				<-t.Context().Done()
			} else if results[i] == '-' {
				return errors.New("failed")
			}
			return nil
		}}
		a.register(in)
		time.Sleep(time.Second / 2)
		for i := range want {
			require.Equal(t, want[i] == 'x', a.sees() == "x", "after probe %d", i)
			time.Sleep(time.Second)
		}
		require.EqualValues(t, len(results)+1, probes.Load())
	})
}

// hashicorp/consul#1188.
func TestARemovedInstanceStaysRemovedUntilItRegistersAgain(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, c process) {
		mine := b.register(instance("x"))
		b.register(instance("y"))
		settle()
		b.links((*transport.Network).Cut)
		settle()
		require.NoError(t, Remove(t.Context(), c.Gossip, "orders", "x"))
		require.ErrorIs(t, Remove(t.Context(), c.Gossip, "orders", "x"), ErrNotFound)
		b.links((*transport.Network).Heal)
		settle()
		require.Equal(t, "yyy", a.sees()+b.sees()+c.sees())
		require.ErrorIs(t, mine.Err(), ErrRemoved)
		b.register(instance("x"))
		c.register(instance("z"))
		settle()
		require.Equal(t, "x y z", a.sees())
		require.Empty(t, c.published.tombstones)
	})
}

func TestARemovalOutlivesTheRemover(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, c process) {
		mine := b.register(instance("x"))
		settle()
		b.links((*transport.Network).Cut)
		require.NoError(t, Remove(t.Context(), c.Gossip, "orders", "x"))
		settle()
		require.NoError(t, c.Close(t.Context()))
		require.NoError(t, c.node.Update(t.Context(), nil)) // as after a restart
		settle()
		b.links((*transport.Network).Heal)
		settle()
		require.Empty(t, a.sees()+b.sees())
		require.ErrorIs(t, mine.Err(), ErrRemoved)
	})
}

func TestARemovalOutlivesARollingRestart(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, c process) {
		mine := b.register(instance("x"))
		settle()
		b.links((*transport.Network).Cut)
		require.NoError(t, Remove(t.Context(), c.Gossip, "orders", "x"))
		for _, p := range []*process{&c, &a} {
			settle()
			require.NoError(t, p.Close(t.Context()))
			require.NoError(t, p.node.Update(t.Context(), nil))
			restarted, err := New(Config{Group: p.node})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, restarted.Close(t.Context())) })
			p.Gossip = restarted
		}
		settle()
		b.links((*transport.Network).Heal)
		settle()
		require.Empty(t, a.sees()+b.sees()+c.sees())
		require.ErrorIs(t, mine.Err(), ErrRemoved)
	})
}

func TestRemovalsAreBounded(t *testing.T) {
	var r removals
	for token := range uint64(3 * keptRemovals) {
		r.add(token)
		require.LessOrEqual(t, len(r.order), 2*keptRemovals)
	}
	require.Contains(t, r.order, uint64(2*keptRemovals))
}

// apache/dubbo#5135.
func TestAnOldEntryNeitherBlocksNorRemovesTheNewEntry(t *testing.T) {
	for _, heard := range []bool{true, false} {
		inGroup(t, func(t *testing.T, a, b, c process) {
			if !heard {
				c.links((*transport.Network).Cut)
			}
			old := b.register(instance("x"))
			settle()
			c.register(instance("x"))
			c.links((*transport.Network).Heal)
			for range 2 {
				settle()
				require.EqualValues(t, "c", find(t, a, orders)[0].Node)
				require.NoError(t, old.Close(t.Context()))
			}
		})
	}
}

// hashicorp/memberlist#191.
func TestAttributesHaveSixteenKiB(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, _ process) {
		in := instance("x")
		in.Attributes = map[string]string{"k": strings.Repeat("v", 16<<10-1)}
		b.register(in)
		in.Attributes["l"] = ""
		_, err := b.Register(t.Context(), in)
		require.ErrorIs(t, err, coterie.ErrTooLarge)
		settle()
		require.Equal(t, 16<<10-1, len(find(t, a, orders)[0].Attributes["k"]))
	})
}

func TestMalformedInstancesAreCountedAndHideNoGoodInstance(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, c process) {
		good, _ := instance("x").MarshalBinary()
		bad, _ := Instance{Service: "orders", ID: "x", Addr: ":80"}.MarshalBinary()
		mixed := metadata{records: []record{{1, 9, string(bad)}, {2, 1, string(good)}}}
		require.NoError(t, b.node.Update(t.Context(), mixed.encode()))
		require.NoError(t, c.node.Update(t.Context(), []byte("rack 1")))
		settle()
		require.Equal(t, "x", a.sees())
		require.EqualValues(t, 2, a.Metrics().Malformed)
	})
}

func TestCloseSaysGoodbyeWithAnEndedContext(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, c process) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		mine := b.register(instance("x"))
		c.register(instance("y"))
		settle()
		require.ErrorIs(t, mine.Close(ended), context.Canceled)
		require.NoError(t, c.Close(ended))
		settle()
		require.Empty(t, a.sees())
		require.Empty(t, a.services)
		_, err := c.Register(t.Context(), instance("y"))
		require.ErrorIs(t, err, coterie.ErrClosed)
		for _, err := range c.Watch(t.Context(), orders) {
			require.ErrorIs(t, err, coterie.ErrClosed)
		}
	})
}

func FuzzForgottenMembersLeaveNothingBehind(f *testing.F) {
	_, encoded := sample()
	f.Add(encoded, encoded)
	f.Fuzz(func(t *testing.T, first, second []byte) {
		registrar, _ := NewRegistrar(Options{})
		g := newGossip(nil, registrar)
		for _, kind := range []membership.Kind{membership.EventUpdate, membership.EventForget} {
			for _, m := range []membership.Member[[]byte]{{ID: "a", Meta: first}, {ID: "b", Meta: first}, {ID: "a", Meta: second}} {
				g.observe(membership.Event[[]byte]{Kind: kind, Member: m})
			}
		}
		require.Zero(t, len(g.services)+len(g.claims)+len(g.tombstones)+len(g.members))
	})
}

// slowGroup needs a second for each change of the metadata.
type slowGroup struct{ membership.Group }

func (g slowGroup) Update(ctx context.Context, meta []byte) error {
	if err := backoff.Sleep(ctx, time.Second); err != nil {
		return err
	}
	return g.Group.Update(ctx, meta)
}

func TestCloseKeepsItsDeadlineAndSaysGoodbye(t *testing.T) {
	inGroup(t, func(t *testing.T, a, _, _ process) {
		link := a.network.Join("d")
		node, err := swim.Start(swim.Config{ID: "d", Group: "test", Transport: link, Seeds: []coterie.NodeID{"a"}, Seed: 1})
		require.NoError(t, err)
		defer func() { require.NoError(t, errors.Join(node.Close(), link.Close())) }()
		g, err := New(Config{Group: slowGroup{node}})
		require.NoError(t, err)
		_, err = g.Register(t.Context(), instance("x"))
		require.NoError(t, err)
		settle()
		require.Equal(t, "x", a.sees())
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		began := time.Now()
		require.ErrorIs(t, g.Close(ctx), context.DeadlineExceeded)
		require.Equal(t, 200*time.Millisecond, time.Since(began))
		settle()
		require.Empty(t, a.sees())
		_, err = g.Find(t.Context(), orders)
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}
