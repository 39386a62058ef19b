package sorted

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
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
