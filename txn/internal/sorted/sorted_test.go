package sorted

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeysAgreeWithAMap(t *testing.T) {
	var keys Keys
	model, rng := map[string]bool{}, rand.New(rand.NewPCG(1, 1))
	draw := func() string { return fmt.Sprint(rng.IntN(5 * maxPage)) }
	for _, removals := range []int{3, 10, 3} { // in tenths: the set grows, becomes empty and grows again
		for i := range 80 * maxPage {
			if key := draw(); i%10 < removals {
				keys.Remove(key)
				delete(model, key)
			} else {
				keys.Insert(key)
				model[key] = true
			}
		}
		all := slices.Sorted(maps.Keys(model))
		require.Equal(t, all, slices.Collect(Of(model).From("")))
		for range 50 {
			from := draw()
			i, _ := slices.BinarySearch(all, from)
			require.True(t, slices.Equal(all[i:], slices.Collect(keys.From(from))))
			key, ok := keys.Seek(from)
			require.True(t, ok == (i < len(all)) && (!ok || key == all[i]))
		}
	}
}

func TestRangesAgreeWithAList(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	const keys = 12
	key := func(i int) string { return strings.Repeat("\x00", i) } // each key is the successor of the last one
	for range 200 {
		var ranges Ranges
		var has [keys + 1]bool
		after := func(i int) int { return i + slices.Index(has[i:], false) }
		for range 20 {
			from := rng.IntN(keys)
			to := from + 1 + rng.IntN(min(4, keys-from))
			left, right := ranges.Trim(key(from), key(to))
			if end := to; after(from) < to {
				for has[end-1] {
					end--
				}
				require.Equal(t, []int{after(from), end}, []int{len(left), len(right)})
			} else {
				require.GreaterOrEqual(t, left, right)
			}
			if rng.IntN(2) == 0 {
				ranges.Remove(key(from))
				has[from] = false
				continue
			}
			copy(has[from:to], slices.Repeat([]bool{true}, keys))
			require.Len(t, ranges.Add(key(from), key(to)), after(from))
		}
	}
}
