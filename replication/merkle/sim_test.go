package merkle_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// contents draws what two nodes hold: n keys in common, d that differ in any way.
func contents(seed uint64, n, d int) (a, b map[string]int) {
	r := rand.New(rand.NewPCG(seed, 0))
	a, b = map[string]int{}, map[string]int{}
	for i := range n {
		a[fmt.Sprint("k", i)], b[fmt.Sprint("k", i)] = 1, 1
	}
	for i := range d {
		k := fmt.Sprint("d", i)
		switch r.IntN(3) {
		case 0:
			a[k] = 1
		case 1:
			b[k] = 1
		default:
			a[k], b[k] = 1, 2
		}
	}
	return a, b
}

func difference(a, b map[string]int) map[string]merkle.Side {
	d := map[string]merkle.Side{}
	for k, v := range a {
		if w, ok := b[k]; !ok {
			d[k] = merkle.Left
		} else if v != w {
			d[k] = merkle.Both
		}
	}
	for k := range b {
		if _, ok := a[k]; !ok {
			d[k] = merkle.Right
		}
	}
	return d
}

func treeOf(tb testing.TB, contents map[string]int) *merkle.Tree {
	tb.Helper()
	tree, err := merkle.Build(merkle.Config{}, func(yield func(string, []byte) bool) {
		for k, v := range contents {
			if !yield(k, fmt.Append(nil, v)) {
				return
			}
		}
	})
	require.NoError(tb, err)
	return tree
}

// pair is two nodes that do not change and ask each other, crossing, until both have learnt what differs.
type pair struct {
	*sim.World
	stores map[coterie.NodeID]map[string]int
	found  map[uint64]map[string]merkle.Side // by exchange
	done   map[coterie.NodeID]int            // exchanges that ended well
	failed int
	broken error
}

func newPair(tb testing.TB, cfg sim.Config, n, d int) *pair {
	tb.Helper()
	w, err := sim.New(cfg)
	require.NoError(tb, err)
	a, b := contents(cfg.Seed, n, d)
	p := &pair{
		World: w, stores: map[coterie.NodeID]map[string]int{"a": a, "b": b},
		found: map[uint64]map[string]merkle.Side{}, done: map[coterie.NodeID]int{},
	}
	for _, id := range []coterie.NodeID{"a", "b"} {
		peer := coterie.NodeID("b")
		if id == "b" {
			peer = "a"
		}
		want := difference(p.stores[id], p.stores[peer])
		require.NoError(tb, w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			core, err := merkle.NewCore(merkle.SyncConfig{
				Tree: treeOf(tb, p.stores[id]), Seed: cfg.Seed<<8 | incarnation<<1 | uint64(id[0]&1), GiveUp: 2 * time.Second,
			})
			require.NoError(tb, err)
			p.After(0, func() { p.ask(id, incarnation, peer) })
			return core, sim.EventFunc(func(_ time.Time, event any) { p.event(id, incarnation, peer, want, event) })
		}}))
	}
	w.Invariant("differences", func(*sim.World) error { return p.broken })
	return p
}

func (p *pair) ask(id coterie.NodeID, incarnation uint64, peer coterie.NodeID) {
	if p.Up(id) && p.Incarnation(id) == incarnation {
		_ = p.Do(id, func(now time.Time, core coterie.Core) { _, _ = core.(*merkle.Core).Sync(now, peer) })
	}
}

func (p *pair) event(id coterie.NodeID, incarnation uint64, peer coterie.NodeID, want map[string]merkle.Side, event any) {
	switch e := event.(type) {
	case merkle.Found:
		if p.found[e.ID] == nil {
			p.found[e.ID] = map[string]merkle.Side{}
		}
		for _, d := range e.Differences {
			if side := p.found[e.ID][d.Key]; side != 0 {
				p.broken = errors.Join(p.broken, fmt.Errorf("%s is told twice of %s", id, d.Key))
			}
			if want[d.Key] != d.Side {
				p.broken = errors.Join(p.broken, fmt.Errorf("%s is told that %s is %s, it is %s", id, d.Key, d.Side, want[d.Key]))
			}
			p.found[e.ID][d.Key] = d.Side
		}
	case merkle.Ended:
		switch {
		case e.Err != nil:
			p.failed++
		case len(p.found[e.ID]) != len(want):
			p.broken = errors.Join(p.broken, fmt.Errorf("%s is told of %d keys, not %d", id, len(p.found[e.ID]), len(want)))
		default:
			p.done[id]++
		}
		p.ask(id, incarnation, peer)
	}
}

// Whatever is lost, repeated, delayed and reordered, and whoever restarts in the midst of it, an exchange that ends
// without an error has told exactly what differs, each key once; and once faults are over, exchanges do end.
func TestExactUnderFaults(t *testing.T) {
	done, failed, crashes, ran := 0, 0, uint64(0), 0
	simtest.Seeds(t, testsize.N(30, 3000), func(t *testing.T, seed uint64) {
		p := newPair(t, sim.Config{Seed: seed, Link: sim.Link{Loss: 0.1, Duplicate: 0.1, Reorder: 0.2}},
			[]int{0, 50, 2000}[seed%3], []int{0, 1, 12, 30, 100, 1500}[seed/3%6])
		nodes := []coterie.NodeID{"a", "b"}
		require.NoError(t, p.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: nodes, Length: 3 * time.Second, MaxRate: 3})))
		p.HealAll()
		before := p.done["a"] + p.done["b"]
		want := map[coterie.NodeID]int{"a": p.done["a"] + 1, "b": p.done["b"] + 1}
		require.NoError(t, p.RunUntil(func() bool {
			return p.done["a"] >= want["a"] && p.done["b"] >= want["b"]
		}, time.Minute))
		require.Zero(t, p.Stats().Rejected)
		ran++
		done, failed, crashes = done+before, failed+p.failed, crashes+p.Stats().Crashes
	})
	t.Log(done, "exchanges under faults,", failed, "given up,", crashes, "crashes")
	if testsize.FixedSample() { // it did not pass by doing nothing
		require.Greater(t, done, ran)
		require.Positive(t, failed)
		require.Positive(t, crashes)
	}
}

func TestDeterministic(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		p := newPair(t, sim.Config{Seed: 5, Trace: trace, Link: sim.Link{Loss: 0.1, Duplicate: 0.1}}, 500, 200)
		require.NoError(t, p.Run(2*time.Second))
	})
}

// replicas are three nodes that take writes and repair what background exchanges find.
type replicas struct {
	*sim.World
	ids    []coterie.NodeID
	stores map[coterie.NodeID]map[string]int // durable: the newest version of each key
	trees  map[coterie.NodeID]*merkle.Tree   // of the current incarnations
	newest map[string]int                    // written by anyone
	busy   bool
}

func newReplicas(tb testing.TB, cfg sim.Config) *replicas {
	tb.Helper()
	w, err := sim.New(cfg)
	require.NoError(tb, err)
	r := &replicas{
		World: w, ids: []coterie.NodeID{"a", "b", "c"}, busy: true, newest: map[string]int{},
		stores: map[coterie.NodeID]map[string]int{}, trees: map[coterie.NodeID]*merkle.Tree{},
	}
	for i, id := range r.ids {
		r.stores[id] = map[string]int{}
		peers := []coterie.NodeID{r.ids[(i+1)%3], r.ids[(i+2)%3]}
		require.NoError(tb, w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			r.trees[id] = treeOf(tb, r.stores[id])
			core, err := merkle.NewCore(merkle.SyncConfig{
				Tree: r.trees[id], Seed: cfg.Seed<<16 | incarnation<<2 | uint64(i+1),
				Peers: peers, Interval: 300 * time.Millisecond, GiveUp: time.Second,
			})
			require.NoError(tb, err)
			return core, sim.EventFunc(func(_ time.Time, event any) {
				if found, ok := event.(merkle.Found); ok {
					r.repair(id, found)
				}
			})
		}}))
	}
	r.write()
	return r
}

// put takes a version unless there is a newer one.
func (r *replicas) put(id coterie.NodeID, key string, version int) {
	if version <= r.stores[id][key] {
		return
	}
	r.stores[id][key] = version
	_ = r.Do(id, func(time.Time, coterie.Core) { r.trees[id].Set(key, fmt.Append(nil, r.stores[id][key])) })
}

func (r *replicas) write() {
	if !r.busy {
		return
	}
	if id := r.ids[r.Rand().IntN(3)]; r.Up(id) {
		for range r.Rand().IntN(20) {
			key := fmt.Sprint("k", r.Rand().IntN(400))
			r.newest[key]++
			r.put(id, key, r.newest[key])
		}
	}
	r.After(10*time.Millisecond, r.write)
}

// repair sends the values of keys that differ both ways, as a store would, which takes a while.
func (r *replicas) repair(id coterie.NodeID, found merkle.Found) {
	move := func(from, to coterie.NodeID, key string) {
		version := r.stores[from][key]
		r.After(time.Duration(r.Rand().Int64N(int64(5*time.Millisecond))), func() {
			if r.Up(from) && r.Up(to) && version > 0 {
				r.put(to, key, version)
			}
		})
	}
	for _, d := range found.Differences {
		if d.Side != merkle.Right {
			move(id, found.Peer, d.Key)
		}
		if d.Side != merkle.Left {
			move(found.Peer, id, d.Key)
		}
	}
}

// Replicas that take writes while they compare become equal once writes and faults are over.
func TestReplicasConverge(t *testing.T) {
	simtest.Seeds(t, testsize.N(12, 1000), func(t *testing.T, seed uint64) {
		r := newReplicas(t, sim.Config{Seed: seed, Link: sim.Link{Loss: 0.05, Duplicate: 0.05, Reorder: 0.1}})
		require.NoError(t, r.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: r.ids, Length: 2 * time.Second, MaxRate: 2})))
		r.HealAll()
		r.busy = false
		require.NoError(t, r.RunUntil(func() bool {
			root := r.trees["a"].Root()
			return len(r.newest) > 0 && root == r.trees["b"].Root() && root == r.trees["c"].Root()
		}, time.Minute))
		require.Equal(t, r.newest, r.stores["a"])
		require.Equal(t, r.newest, r.stores["c"])
	})
}
