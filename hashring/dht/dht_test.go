package dht

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// protocol has the oracle of a Core: the nodes of a key are the first count of all live nodes, by order.
type protocol struct {
	name  string
	cfg   Config
	make  func(Config) (Core, error)
	count int
	order func(key, a, b Key) int
}

func byPrefix(key, a, b Key) int {
	return cmp.Or(shared(b, key)-shared(a, key), cmp.Compare(max(a, key)-min(a, key), max(b, key)-min(b, key)))
}

var (
	chord = protocol{"Chord", Config{}, func(c Config) (Core, error) { return NewChord(c) }, 1, func(key, a, b Key) int {
		return cmp.Compare(a-key, b-key)
	}}
	kademlia = protocol{"Kademlia", Config{Size: 6}, func(c Config) (Core, error) { return NewKademlia(c) }, 6, func(key, a, b Key) int {
		return cmp.Compare(a^key, b^key)
	}}
	pastry = protocol{"Pastry", Config{}, func(c Config) (Core, error) { return NewPastry(c) }, 1, func(key, a, b Key) int {
		return cmp.Or(cmp.Compare(min(a-key, key-a), min(b-key, key-b)), cmp.Compare(a, b))
	}}
	can       = protocol{"CAN", Config{Dimensions: 2}, func(c Config) (Core, error) { return NewCAN(c) }, 1, byPrefix}
	protocols = []protocol{chord, kademlia, pastry, can}
)

type network struct {
	*sim.World
	protocol

	t     *testing.T
	ids   []coterie.NodeID
	found []Found
}

// newNetwork names n nodes, and starts none. The names, and so the places, depend on the seed.
func newNetwork(t *testing.T, p protocol, cfg sim.Config, n, initialMembers int) *network {
	t.Helper()
	world, err := sim.New(cfg)
	require.NoError(t, err)
	w := &network{World: world, protocol: p, t: t}
	for i := range n {
		w.ids = append(w.ids, coterie.NodeID(fmt.Sprintf("%d-%d", cfg.Seed, i)))
	}
	w.cfg.Bootstrap = slices.Clone(w.ids[:initialMembers])
	return w
}

func (w *network) start(id coterie.NodeID) {
	require.NoError(w.t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
		w.cfg.ID = id
		core, err := w.make(w.cfg)
		require.NoError(w.t, err)
		return core, sim.EventFunc(func(_ time.Time, event any) { w.found = append(w.found, event.(Found)) })
	}}))
}

// grow starts all nodes at once, and lets them settle.
func (w *network) grow() *network {
	for _, id := range w.ids {
		w.start(id)
	}
	w.run(35 * time.Second)
	return w
}

func (w *network) run(d time.Duration) { require.NoError(w.t, w.Run(d)) }

func (w *network) live() (all []contact) {
	for _, id := range w.ids {
		if w.Up(id) {
			all = append(all, contactOf(id))
		}
	}
	return all
}

// requireRight looks up random keys, and the keys at and beside the place of each node. It returns the mean hops.
func (w *network) requireRight() (mean float64) {
	w.t.Helper()
	live := w.live()
	w.found = nil
	for _, c := range live {
		for _, key := range []Key{Key(w.Rand().Uint64()), c.place + Key(w.Rand().IntN(3)) - 1} {
			require.NoError(w.t, w.Do(live[w.Rand().IntN(len(live))].id, func(now time.Time, core coterie.Core) {
				_, err := core.(Core).Lookup(now, key)
				require.NoError(w.t, err)
			}))
		}
	}
	require.NoError(w.t, w.RunUntil(func() bool { return len(w.found) == 2*len(live) }, time.Minute))
	for _, f := range w.found {
		slices.SortFunc(live, func(a, b contact) int { return w.order(f.Key, a.place, b.place) })
		require.Equal(w.t, names(live[:min(w.count, len(live))]), f.Nodes, "key %x", f.Key)
		mean += float64(f.Hops) / float64(len(w.found))
	}
	require.Zero(w.t, w.Stats().Rejected)
	return mean
}

func (w *network) requireFewHops() {
	w.t.Helper()
	mean, n := w.requireRight(), float64(len(w.live()))
	limit := math.Log2(n)
	if d := float64(w.cfg.Dimensions); d > 0 {
		limit = d * math.Pow(n, 1/d)
	}
	w.t.Logf("%s, %.0f nodes: %.1f hops, limit %.1f", w.name, n, mean, limit)
	require.Less(w.t, mean, limit)
	require.Greater(w.t, mean, 0.5)
}

func (w *network) crashThird() {
	for _, id := range w.ids[len(w.ids)*2/3:] {
		w.Crash(id)
	}
	w.run(70 * time.Second)
}

func each(t *testing.T, seeds int, test func(t *testing.T, p protocol, seed uint64)) {
	t.Helper()
	for _, p := range protocols {
		t.Run(p.name, func(t *testing.T) {
			simtest.Seeds(t, seeds, func(t *testing.T, seed uint64) { test(t, p, seed) })
		})
	}
}

func TestLookupsAreRightWithoutChurn(t *testing.T) {
	each(t, testsize.N(3, 100), func(t *testing.T, p protocol, seed uint64) {
		for _, n := range []int{1, 2, 3, 10} {
			newNetwork(t, p, sim.Config{Seed: seed}, n, 1+int(seed%uint64(n))).grow().requireRight()
		}
	})
}

func TestMeanHopsStayBelowTheBound(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	each(t, testsize.N(1, 20), func(t *testing.T, p protocol, seed uint64) {
		newNetwork(t, p, sim.Config{Seed: seed}, 10, 1).grow().requireFewHops()
		newNetwork(t, p, sim.Config{Seed: seed}, 100, 1).grow().requireFewHops()
	})
}

// Nodes that join at once can form two groups of over k nodes that do not know each other.
func TestKademliaWithFullBuckets(t *testing.T) {
	testsize.Long(t)
	p := kademlia
	p.cfg.Size, p.count = 0, 20
	newNetwork(t, p, sim.Config{Seed: 1}, 200, 1).grow().requireFewHops()
}

func TestThousandNodes(t *testing.T) {
	testsize.Long(t)
	each(t, 1, func(t *testing.T, p protocol, seed uint64) {
		w := newNetwork(t, p, sim.Config{Seed: seed}, 1000, 9).grow()
		w.requireFewHops()
		w.crashThird()
		w.requireFewHops()
	})
}

func TestLookupsAreRightAfterAThirdHasCrashed(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	each(t, testsize.N(1, 50), func(t *testing.T, p protocol, seed uint64) {
		w := newNetwork(t, p, sim.Config{Seed: seed}, 45, 3).grow()
		slices.Reverse(w.ids) // The bootstrap nodes crash too.
		w.crashThird()
		w.requireFewHops()
	})
}

func TestLookupsAreRightAfterFaultsOnSlowLinks(t *testing.T) {
	testsize.OneGoroutine(t)
	link := sim.Link{Latency: sim.Uniform(100*time.Millisecond, 200*time.Millisecond), Loss: 0.02, Duplicate: 0.05, Reorder: 0.05}
	each(t, testsize.N(2, 100), func(t *testing.T, p protocol, seed uint64) {
		w := newNetwork(t, p, sim.Config{Seed: seed, Link: link}, 16, 1+int(seed%3)).grow()
		require.NoError(t, w.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: w.ids, Length: time.Minute, MaxRate: 0.3})))
		w.run(90 * time.Second)
		w.requireRight()
	})
}

func TestNetworksUniteAfterAPartition(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	each(t, testsize.N(1, 50), func(t *testing.T, p protocol, seed uint64) {
		w := newNetwork(t, p, sim.Config{Seed: seed}, 16, 1).grow()
		w.Partition(w.ids[:8])
		w.run(90 * time.Second)
		w.Heal()
		w.run(70 * time.Second)
		w.requireRight()
	})
}

func TestRunsAreDeterministic(t *testing.T) {
	for _, p := range protocols {
		simtest.RequireDeterministic(t, func(trace *sim.Trace) {
			newNetwork(t, p, sim.Config{Seed: 1, Trace: trace}, 4, 1).grow().requireRight()
		})
	}
}
