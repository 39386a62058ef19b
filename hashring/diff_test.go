package hashring

import (
	"fmt"
	"slices"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestDiffNTurnsTheOldCopiesIntoTheNewOnes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config[string]{Partitions: 64, VirtualNodes: 8}
		if rapid.Bool().Draw(t, "zones") {
			cfg.Domains = func(node string) []string { return []string{fmt.Sprint(Hash(node) % 2)} }
		}
		place := func() locator {
			nodes := rapid.SliceOfDistinct(rapid.SampledFrom(names(6)), rapid.ID).Draw(t, "nodes")
			l, err := schemes[rapid.IntRange(0, 1).Draw(t, "table or ring")].make(cfg, nodes...)
			require.NoError(t, err)
			return l
		}
		before, after, n := place(), place(), rapid.IntRange(0, 4).Draw(t, "copies")
		plan := DiffN(before, after, n)
		require.True(t, plan.Exact)
		for _, key := range names(50) {
			old := before.LocateN(key, n)
			copies := slices.Clone(old)
			for _, m := range plan.Moves {
				if slices.ContainsFunc(m.Ranges, func(r Range) bool { return r.First <= Hash(key) && Hash(key) <= r.Last }) {
					require.NotContains(t, old, m.To)
					copies = slices.DeleteFunc(append(copies, m.To), func(node string) bool { return node == m.From || node == "" })
				}
			}
			require.ElementsMatch(t, after.LocateN(key, n), copies)
		}
	})
}

func TestSixthNodeTakesOneOfThreeCopiesOfHalfTheKeys(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	forEach(t, func(t *testing.T, s scheme) {
		cfg := Config[string]{Partitions: 8192, Capacity: 6} // the comment of Table advises this number
		before, err := s.make(cfg, names(5)...)
		require.NoError(t, err)
		after, err := s.make(cfg, names(6)...)
		require.NoError(t, err)
		share := 0.0
		for _, m := range DiffN(before, after, 3).Moves {
			if m.To == "node-5" {
				share += m.Share
			}
		}
		require.InDelta(t, 0.5, share, 0.05)
	})
}

// A replica moves without need if it goes to an old node when a new node joins.
func TestOnlyATableWithDomainsMovesReplicasWithoutNeed(t *testing.T) {
	for _, s := range schemes[:3] {
		for _, domains := range []func(string) []string{nil, func(node string) []string { return []string{fmt.Sprint(Hash(node) % 3)} }} {
			cfg := small(Config[string]{Domains: domains})
			before, err := s.make(cfg, names(12)...)
			require.NoError(t, err)
			after, err := s.make(cfg, names(13)...)
			require.NoError(t, err)
			needed, extra := 0.0, 0.0
			for _, key := range names(3000) {
				for _, node := range after.LocateN(key, 3) {
					if node == "node-12" {
						needed++
					} else if !slices.Contains(before.LocateN(key, 3), node) {
						extra++
					}
				}
			}
			require.Equal(t, s.name == "table" && domains != nil, extra > 0, s.name)
			require.Less(t, extra/needed, 0.4)
		}
	}
}

func TestDiffOfTablesOfTwoSizesNamesNoPartitions(t *testing.T) {
	before, err := NewTable(Config[string]{Partitions: 16}, "a")
	require.NoError(t, err)
	after, err := NewTable(Config[string]{Partitions: 32}, "b")
	require.NoError(t, err)
	require.Empty(t, Diff(before, after).Moves[0].Partitions)
}
