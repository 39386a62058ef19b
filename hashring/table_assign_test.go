package hashring

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

type firstPick struct {
	at   float64
	rank uint32
}

// definedPicks returns, for each partition, the first pick of every member, in the order of time and then of rank.
func definedPicks(members []member[string], bits uint) [][]firstPick {
	picks := make([][]firstPick, 1<<bits)
	for rank, m := range members {
		for j, left := uint64(0), len(picks); left > 0; j++ {
			x := mix(m.hash ^ mix(j))
			if p := x >> (64 - bits); len(picks[p]) == rank {
				at := (float64(j) + float64(uint32(x))/(1<<32)) / m.weight
				picks[p] = append(picks[p], firstPick{at, uint32(rank)})
				left--
			}
		}
	}
	for _, p := range picks {
		slices.SortStableFunc(p, func(a, b firstPick) int { return cmp.Compare(a.at, b.at) })
	}
	return picks
}

// requireDefined compares every replica and every cutoff of a table with the definition.
func requireDefined(t *rapid.T, table *Table[string]) {
	got := table.placed.Load()
	s := got.place
	for p, picks := range definedPicks(got.members, table.bits) {
		want := picks[:min(table.replicas, len(picks))]
		ranks := append([]uint32{s.first(uint64(p))}, s.more[p*s.depth:(p+1)*s.depth]...)
		if !slices.EqualFunc(want, ranks, func(w firstPick, rank uint32) bool { return w.rank == rank }) {
			t.Fatalf("partition %d has the ranks %v, want the picks %v", p, ranks, want)
		}
		if cutoff := coarse(want[len(want)-1].at); s.cutoffs[p] != cutoff {
			t.Fatalf("partition %d has the cutoff %d, want %d", p, s.cutoffs[p], cutoff)
		}
	}
}

// The sizes reach tables in which all, some or none of the nodes sweep, and rounds of several windows.
func TestTableAgreesWithItsDefinitionAfterEachChange(t *testing.T) {
	testsize.Checks(t, 30, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config[string]{
			Partitions: 1 << rapid.IntRange(0, 12).Draw(t, "bits"),
			Replicas:   rapid.IntRange(1, 16).Draw(t, "replicas"),
			Domains:    func(node string) []string { return []string{node[len(node)-1:]} },
		}
		if rapid.Bool().Draw(t, "names collide") { // such nodes pick at equal times
			cfg.hashName = func(name string) uint64 { return Hash(name) % 4 }
		}
		count := rapid.SampledFrom([]int{5, 1, 2, 3, 9, 40}).Draw(t, "nodes")
		table, err := NewTable(cfg, names(count)...)
		require.NoError(t, err)
		requireDefined(t, table)
		weights := rapid.OneOf(rapid.Float64Range(0.5, 2), rapid.SampledFrom([]float64{MinWeight, 0.1, 10, MaxWeight}))
		for i := range 4 {
			node := rapid.SampledFrom(slices.Collect(table.Nodes())).Draw(t, "node")
			switch change := rapid.SampledFrom([]string{"weigh", "add", "remove"}).Draw(t, "change"); {
			case change == "weigh":
				require.NoError(t, table.SetWeight(node, weights.Draw(t, "weight")))
			case change == "remove" && table.Len() > 1:
				require.NoError(t, table.Remove(node))
			default:
				require.NoError(t, table.Add(fmt.Sprint("new-", i)))
			}
			requireDefined(t, table)
		}
	})
}

// Users store placements, so a table of the default size must keep every replica of every partition.
func TestDefaultTableKeepsItsPlacement(t *testing.T) {
	table, err := NewTable(Config[string]{}, names(5)...)
	require.NoError(t, err)
	s := table.placed.Load().place
	ranks, err := binary.Append(slices.Clone(s.narrow), binary.LittleEndian, s.more)
	require.NoError(t, err)
	require.Equal(t, "5101548cb109d3d4", fmt.Sprintf("%016x", xxhash.Sum64(ranks)))
}
