package stream

import (
	"maps"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

func TestStateAgreesWithAMapAndWithItsSavedChanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s, saved State[int, int]
		must(s.reset())
		must(saved.reset())
		want, keys := map[int]int{}, rapid.IntRange(0, 200)
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				for key, to := keys.Draw(t, "from"), keys.Draw(t, "to"); key <= to; key++ {
					s.Set(key, to)
					want[key] = to
				}
			},
			"delete in a loop": func(t *rapid.T) {
				below := keys.Draw(t, "below")
				for key := range s.All() {
					if key < below {
						s.Delete(key)
					}
				}
				maps.DeleteFunc(want, func(key, _ int) bool { return key < below })
			},
			"save": func(t *rapid.T) {
				var changes, nothing, a, b codec.Writer
				s.save(&changes, false)
				s.save(&nothing, false)
				r := wire.NewReader(changes.Bytes)
				saved.load(&r)
				s.save(&a, true)
				saved.save(&b, true)
				require.Equal(t, a, b)
				require.LessOrEqual(t, len(nothing.Bytes), 3)
			},
			"": func(t *rapid.T) {
				key := keys.Draw(t, "key")
				value, _ := s.Get(key)
				require.Equal(t, want[key], value)
				require.True(t, maps.Equal(want, maps.Collect(s.All())))
				require.Len(t, want, s.Len())
			},
		})
	})
	var s State[float64, int]
	require.Panics(t, func() { s.Set(1, 1) })
	must(s.reset())
	require.PanicsWithValue(t, errNaN, func() { s.Set(math.NaN(), 1) })
}
