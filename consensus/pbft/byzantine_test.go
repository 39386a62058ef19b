package pbft

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

type faulty = func(*cluster, *Core) coterie.Core

// TestByzantine has f replicas of each kind of Byzantine node, the first primary among them, and faults of every kind on top.
func TestByzantine(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, n := range groupSizes() {
		for _, name := range slices.Sorted(maps.Keys(behaviours)) {
			t.Run(fmt.Sprint(n, name), func(t *testing.T) {
				simtest.Seeds(t, testsize.N(2, 250), func(t *testing.T, seed uint64) {
					byzantineNodes := map[coterie.NodeID]faulty{"a": behaviours[name]}
					if n == 7 {
						byzantineNodes["b"] = behaviours[name] // they collude
					}
					c := newCluster(options{
						nodes: n, seed: seedOf(seed, uint64(n)), faults: seed%2 == 0, byzantine: byzantineNodes,
						link: sim.Link{Loss: 0.01, Duplicate: 0.05, Reorder: 0.1},
					})
					if err := c.run(); err != nil {
						t.Fatal(err)
					}
					if c.acked == 0 {
						t.Fatal("nothing was done")
					}
				})
			})
		}
	}
}

// With one Byzantine node more than f, two honest replicas are told different things by a quorum each: the checker must see it.
func TestMoreThanFByzantineReplicasAreFound(t *testing.T) {
	found := 0
	runs := max(10, testsize.N(10, 100)) // one alone may find nothing
	for seed := range runs {
		c := newCluster(options{
			nodes: 4, seed: uint64(seed + 1), byzantine: map[coterie.NodeID]faulty{"a": equivocating, "b": equivocating},
			length: 2 * time.Second, think: time.Millisecond, config: func(cfg *Config) { cfg.MaxInflight = 1 },
		})
		if err := c.run(); c.fail != nil {
			found++
			require.ErrorIs(t, err, c.fail)
		}
	}
	require.Greater(t, found, runs/10, "violations found in %d runs", runs)
}

// relab/hotstuff#106: a view change must get past any leader that is silent. Each replica in turn is; every seed makes
// progress after at most f+1 views.
func TestSilenceOfEachReplicaInTurn(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, n := range groupSizes() {
		simtest.Seeds(t, testsize.N(1, 100), func(t *testing.T, seed uint64) {
			for i := range n {
				id := coterie.NodeID(rune('a' + i))
				c := newCluster(options{
					nodes: n, seed: seedOf(seed, uint64(n), uint64(i)), byzantine: map[coterie.NodeID]faulty{id: silent},
					length: 2 * time.Second,
				})
				require.NoError(t, c.run())
				require.Positive(t, c.acked, "replica %s silent", id)
				for _, h := range c.honest {
					f := uint64((n - 1) / 3)
					require.LessOrEqual(t, c.cores[h].view, f+1, "replica %s silent: %s", id, c.describe())
				}
			}
		})
	}
}

// Jepsen, Tendermint 0.10.2: a replica that restarts must not sign two things for one view and number, nor forget what
// it has helped to commit. Honest replicas crash mid-view, losing what was not durable, beside a Byzantine node.
func TestRestartMidViewSignsNothingTwice(t *testing.T) {
	for seed := range testsize.Seeds(t, 12, 300) {
		c := newCluster(options{
			nodes: 4, seed: seed + 1, length: 4 * time.Second, think: 5 * time.Millisecond,
			byzantine: map[coterie.NodeID]faulty{"b": equivocating},
			link:      sim.Link{Loss: 0.05, Reorder: 0.2},
			script: func(c *cluster) {
				var again func()
				again = func() {
					if c.quiet {
						return
					}
					for _, id := range c.honest {
						if c.rand.IntN(2) == 0 {
							c.w.Crash(id)
							c.w.After(time.Duration(c.rand.IntN(60))*time.Millisecond, func() { c.w.Restart(id) })
						}
					}
					c.w.After(time.Duration(50+c.rand.IntN(300))*time.Millisecond, again)
				}
				c.w.After(100*time.Millisecond, again)
			},
		})
		require.NoError(t, c.run(), "seed %d", seed+1)
	}
}

// Each of these runs exposes a bug of testdata/planted.
func TestHardRuns(t *testing.T) {
	for _, run := range []struct {
		name      string
		byzantine map[coterie.NodeID]faulty
		seed      uint64
	}{
		{"equivocating", map[coterie.NodeID]faulty{"a": equivocating}, 1},
		{"silent", map[coterie.NodeID]faulty{"a": silent}, 1},
		{"unhelpful", map[coterie.NodeID]faulty{"a": unhelpful}, 1},
		{"doubling", map[coterie.NodeID]faulty{"a": doubling}, 1},
		{"benign", nil, 9},
	} {
		t.Run(run.name, func(t *testing.T) {
			o := options{nodes: 4, seed: run.seed, faults: true, byzantine: run.byzantine, link: sim.Link{Loss: 0.02, Reorder: 0.1}}
			require.NoError(t, newCluster(o).run())
		})
	}
}

// groupSizes returns the numbers of replicas that tolerate one and two faults. The larger group is slow, because of its signatures.
func groupSizes() []int {
	if testsize.Reduced() {
		return []int{4}
	}
	return []int{4, 7}
}
