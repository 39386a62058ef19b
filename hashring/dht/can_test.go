package dht

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func TestZonesCoverExactlyTheirRegion(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		space, a, b := torus(rapid.IntRange(1, 8).Draw(t, "d")), Key(rapid.Uint64().Draw(t, "a")), Key(rapid.Uint64().Draw(t, "b"))
		r := region{min(a, b), max(a, b)}
		for _, key := range []Key{0, a - 1, a, a + 1, a/2 + b/2, b - 1, b, b + 1, math.MaxUint64} {
			require.Equal(t, r.has(key), gap(space.zones(r), []zone{space.zone(key, 64)}) == 0)
		}
	})
}

func TestZoneOfAGridHasTwoNeighboursInEachDimension(t *testing.T) {
	const space, depth = torus(3), 6
	for own := range Key(1 << depth) {
		var touching, beyond []Key
		z := space.zone(own<<(64-depth), depth)
		for other := range Key(1 << depth) {
			if gap([]zone{z}, []zone{space.zone(other<<(64-depth), depth)}) == 1 {
				touching = append(touching, other)
			}
		}
		for _, key := range z.beyond() {
			beyond = append(beyond, key>>(64-depth))
		}
		require.Len(t, touching, 6)
		require.ElementsMatch(t, touching, beyond)
	}
}

func TestCANKnowsExactlyItsNeighboursAfterATakeOver(t *testing.T) {
	for _, d := range []int{1, 2, 4} {
		w := newNetwork(t, can, sim.Config{Seed: 1}, 24, 1)
		w.cfg.Dimensions = d
		w.grow().crashThird()
		w.requireFewHops()
		live := slices.SortedFunc(slices.Values(names(w.live())), byPlace)
		for i, id := range live {
			c := w.Core(id).(*CAN)
			for j, other := range live {
				_, known := c.position(Hash(other))
				require.Equal(t, j == i-1 || j == i+1 || gap(c.own.zones, w.Core(other).(*CAN).own.zones) == 1, known)
			}
		}
	}
}

func TestCANNodeSurvivesAllItsNeighbours(t *testing.T) {
	w := newNetwork(t, can, sim.Config{Seed: 1}, 30, 1).grow()
	w.Crash(w.ids[0])
	for _, n := range w.Core(w.ids[1]).(*CAN).neighbours {
		w.Crash(n.id)
	}
	w.run(w.Core(w.ids[1]).(*CAN).cfg.Refresh * 2)
	w.requireRight()
}

// A node that joins a settled network asks few nodes, and in one dimension it has only two neighbours.
func TestCANSurvivesCrashesAfterSingleJoins(t *testing.T) {
	simtest.Seeds(t, testsize.N(15, 200), func(t *testing.T, seed uint64) {
		w := newNetwork(t, can, sim.Config{Seed: seed}, 12, 1)
		w.cfg.Dimensions = 1
		for _, id := range w.ids {
			w.start(id)
			w.run(300 * time.Millisecond)
		}
		w.run(35 * time.Second)
		slices.Reverse(w.ids)
		w.crashThird()
		w.run(2 * time.Minute)
		w.requireRight()
	})
}
