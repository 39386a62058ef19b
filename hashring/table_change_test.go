package hashring

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// requireFresh compares a table with a table that is built from its members in one step.
func requireFresh(t require.TestingT, table *Table[string]) {
	got := table.placed.Load()
	want, err := table.fill(&placed[string, slots]{}, got.members)
	require.NoError(t, err)
	require.True(t, slices.Equal(want.narrow, got.place.narrow), "narrow owners")
	require.True(t, slices.Equal(want.wide, got.place.wide), "wide owners")
	require.True(t, slices.Equal(want.full, got.place.full), "full owners")
	require.True(t, slices.Equal(want.more, got.place.more), "further replicas")
	require.True(t, slices.Equal(want.cutoffs, got.place.cutoffs), "cutoffs")
}

func stateOf(t require.TestingT, table *Table[string]) []byte {
	state, err := table.AppendBinary(nil)
	require.NoError(t, err)
	return state
}

func TestChangedTableEqualsAFreshTable(t *testing.T) {
	testsize.Checks(t, 200, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config[string]{
			Partitions: 1 << rapid.IntRange(0, 9).Draw(t, "bits"),
			Replicas:   rapid.IntRange(1, 5).Draw(t, "replicas"),
			Domains:    func(node string) []string { return []string{node[len(node)-1:]} },
		}
		if rapid.Bool().Draw(t, "names collide") { // such nodes draw at equal times
			cfg.hashName = func(name string) uint64 { return Hash(name) % 16 }
		}
		table, err := NewTable(cfg, names(rapid.SampledFrom([]int{0, 3, 12, 40, 256}).Draw(t, "nodes"))...)
		require.NoError(t, err)
		earlier, earlierState := table.Clone(), stateOf(t, table)
		added := 0
		someNode := func(t *rapid.T) *rapid.Generator[string] {
			if table.Len() == 0 {
				t.Skip("no nodes")
			}
			return rapid.SampledFrom(slices.Collect(table.Nodes()))
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				nodes := make([]string, rapid.IntRange(1, 3).Draw(t, "count"))
				for i := range nodes {
					added++
					nodes[i] = fmt.Sprint("new-", added)
				}
				require.NoError(t, table.Add(nodes...))
			},
			"remove": func(t *rapid.T) {
				require.NoError(t, table.Remove(rapid.SliceOfNDistinct(someNode(t), 1, 3, rapid.ID).Draw(t, "nodes")...))
			},
			"weigh": func(t *rapid.T) {
				weight := rapid.OneOf(rapid.Float64Range(0.5, 2), rapid.Float64Range(MinWeight, MaxWeight)).Draw(t, "weight")
				require.NoError(t, table.SetWeight(someNode(t).Draw(t, "node"), weight))
			},
			"go on with the earlier copy": func(t *rapid.T) {
				earlierState = stateOf(t, table)
				table, earlier = earlier, table.Clone()
			},
			"restore the earlier copy": func(t *rapid.T) { require.NoError(t, table.UnmarshalBinary(stateOf(t, earlier))) },
			"": func(t *rapid.T) {
				requireFresh(t, table)
				require.Equal(t, earlierState, stateOf(t, earlier), "the earlier copy has changed")
			},
		})
		requireFresh(t, earlier)
	})
}

// With 256 and with 65,536 nodes, one more node needs a wider column of owners.
func TestChangeOfALargeTable(t *testing.T) {
	testsize.Long(t)
	for _, n := range []int{256, 1000, 10_000, 1 << 16} {
		table, err := NewTable(Config[string]{Partitions: 1 << 14}, names(n)...)
		require.NoError(t, err)
		require.NoError(t, table.Add("new"))
		requireFresh(t, table)
		require.NoError(t, table.Remove(table.Owner(0)))
		requireFresh(t, table)
	}
}

// Each of 100 nodes is one of three replicas in about 3% of the partitions.
func TestChangeContestsOnlyThePartitionsOfItsNode(t *testing.T) {
	const partitions = 1 << 14
	with, err := NewTable(Config[string]{Partitions: partitions}, names(100)...)
	require.NoError(t, err)
	without := with.Clone()
	require.NoError(t, without.Remove("node-7"))
	own := 0
	for p := range uint64(partitions) {
		if slices.Contains(spread(with.Order(p<<50), 3, nil), "node-7") {
			own++
		}
	}
	contested := func(from, to *Table[string]) int {
		return inherit(newSlots(to.bits, to.Len(), to.replicas), from.placed.Load(), to.placed.Load().members).count()
	}
	require.Equal(t, own, contested(with, without))
	require.InEpsilon(t, own, contested(without, with), 0.02, "the rounded cutoffs add a few")
	require.Zero(t, contested(with, with))
}
