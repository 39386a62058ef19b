package snap

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFitEndsBetweenHalfTheLimitAndTheLimit(t *testing.T) {
	const header = 20
	for _, limit := range []int{1100, 5000, 64 << 10, 256 << 10} {
		var f Fit[int]
		for f.Bytes(1, 256<<10)+header > limit {
			require.True(t, f.Refused(1, f.Bytes(1, 256<<10)+header))
		}
		require.False(t, f.Refused(1, 1<<20), "a long message that cannot be cut is no news")
		require.GreaterOrEqual(t, f.Bytes(1, 256<<10), limit/2)
		require.Equal(t, 256<<10, f.Bytes(2, 256<<10), "another member has its own limit")
	}
}

func TestFitSplitsAtOffsets(t *testing.T) {
	var f Fit[int]
	data := make([]byte, 2*minFit+1)
	require.Equal(t, map[int64][]byte{7: data}, maps.Collect(f.Split(0, 7, data)))
	f.Refused(0, 10)
	require.Equal(t, map[int64][]byte{7: data[:minFit], 7 + minFit: data[:minFit], 7 + 2*minFit: {0}}, maps.Collect(f.Split(0, 7, data)))
	require.Empty(t, maps.Collect(f.Split(1, 7, nil)))
}
