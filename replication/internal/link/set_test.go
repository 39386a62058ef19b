package link

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/wire"
)

func TestSetAgreesWithAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var set Set
		model := map[uint64]bool{}
		for _, n := range rapid.SliceOf(rapid.Uint64Range(1, 12)).Draw(t, "numbers") {
			require.Equal(t, !model[n], set.Add(n))
			model[n] = true
		}
		var count uint64
		for n := uint64(1); n <= 13; n++ {
			if model[n] {
				count++
			}
			require.Equal(t, model[n], slices.ContainsFunc(set, func(r Range) bool { return r.First <= n && n <= r.Last }))
			require.Equal(t, count == n, set.Floor() >= n)
		}
		r := wire.NewReader(set.Append(nil))
		require.Equal(t, set, ReadSet(&r))
		require.NoError(t, r.Done())
	})
}
