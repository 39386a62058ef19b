package merkle

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// Cells hold as many keys as they should: a share of 1/(1+i/2).
func TestShareOfCells(t *testing.T) {
	const n = 200_000
	var count [sketchCells]int
	for i := range uint64(n) {
		cells := cellsOf(i << 20)
		for c := range count {
			count[c] += int(cells >> c & 1)
		}
	}
	for i, got := range count {
		require.InEpsilon(t, n/(1+float64(i)/2), got, 0.3, "cell %d", i)
	}
}

// The sketch of 64 cells tells most differences of 30 keys, and half of those of 40; and what it tells is right.
func TestSketchDecodes(t *testing.T) {
	for _, test := range []struct{ d, cells, least int }{{1, 1, 100}, {4, 16, 95}, {16, 32, 70}, {30, 64, 75}, {40, 64, 40}} {
		decoded := 0
		for seed := range uint64(100) {
			a, b := draw(seed, 50, test.d)
			left, right := build(t, Config{}, a), build(t, Config{}, b)
			found, ok := left.peel(right.sketch()[:test.cells])
			if !ok {
				require.Nil(t, found)
				continue
			}
			decoded++
			want := naive(a, b)
			require.Len(t, found, len(want))
			for _, p := range found {
				for k, side := range want {
					if left.Place(k) == p.place {
						require.Equal(t, side == Left, p.digest != 0, fmt.Sprint(k))
						delete(want, k)
					}
				}
			}
			require.Empty(t, want)
		}
		require.GreaterOrEqual(t, decoded, test.least, "%d of %d cells", test.d, test.cells)
	}
}
