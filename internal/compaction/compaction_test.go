package compaction_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/compaction"
)

func TestGrowthMustReachTheSizeOfTheState(t *testing.T) {
	var g compaction.Growth
	g.Compacted(101)
	g.Add(100)
	require.False(t, g.Due(compaction.Spacing{Bytes: 10}))
	require.True(t, g.Due(compaction.Spacing{Bytes: 10, Entries: 1}))
	require.True(t, g.Due(compaction.Spacing{Bytes: 10, Most: 100}))
	g.Add(1)
	require.True(t, g.Due(compaction.Spacing{Bytes: 10}))
	require.False(t, g.Due(compaction.Spacing{Bytes: 102}))
	require.False(t, g.Due(compaction.Spacing{}), "without Bytes, bytes do not count")
}

// A model of a store overwrites values of any size, and restarts at any time. Its state looks like changes in the journal.
func TestJournalAndWritesStayWithinTheirBounds(t *testing.T) {
	const largest = 5000
	rapid.Check(t, func(t *rapid.T) {
		spacing := compaction.Spacing{Bytes: rapid.Int64Range(1, 20_000).Draw(t, "bytes")}
		var g compaction.Growth
		var values [8]int
		var state, largestState, journal, changes, rewritten int
		for range 200 {
			if rapid.Bool().Draw(t, "restart") {
				g = compaction.Growth{}
				g.Add(journal)
				g.Replayed(state)
			}
			key, size := rapid.IntRange(0, len(values)-1).Draw(t, "key"), rapid.IntRange(1, largest).Draw(t, "size")
			state += size - values[key]
			values[key] = size
			largestState = max(largestState, state)
			journal += size
			changes += size
			g.Add(size)
			if g.Due(spacing) {
				g.Compacted(state)
				journal = state
				rewritten += state
			}
			require.LessOrEqual(t, journal, largestState+max(largestState, int(spacing.Bytes)))
			// A state is at most the last state plus the new changes. The last state is at most the counted bytes: these
			// changes again, and after a restart also the values that they have replaced.
			require.LessOrEqual(t, rewritten, 3*changes)
		}
	})
}
