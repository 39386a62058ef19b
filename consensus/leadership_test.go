package consensus

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
)

func TestSlowReaderMissesNoLoss(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h leaderHistory
		var present, last Leader
		var seen uint64
		for range 4 {
			for range rapid.SampledFrom([]int{1, 2, keptLeaders - 1, 2 * keptLeaders}).Draw(t, "changes") {
				present = Leader{ID: rapid.SampledFrom([]coterie.NodeID{"a", "b", ""}).Draw(t, "leader"), Term: present.Term + 1}
				h.add(present)
			}
			for _, l := range h.after(seen) {
				require.True(t, l.ID == "" || l.ID != last.ID, "no loss stands between %v and %v", last, l)
				require.GreaterOrEqual(t, l.Term, last.Term)
				last = l
			}
			seen = h.count
			require.Equal(t, present, last)
			require.Empty(t, h.after(seen))
			require.LessOrEqual(t, len(h.newest), keptLeaders)
		}
	})
}
