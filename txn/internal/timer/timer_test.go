package timer

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestHeapAgreesWithAMapOfTimes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h Heap
		var now time.Time
		timers, model := make([]Timer, 8), map[int]time.Time{}
		earliest := func() time.Time {
			if len(model) == 0 {
				return time.Time{}
			}
			return slices.MinFunc(slices.Collect(maps.Values(model)), time.Time.Compare)
		}
		for i := range timers {
			timers[i].Fire = func(at time.Time) {
				require.Equal(t, now, at)
				require.Contains(t, model, i, "a timer fires once")
				require.Equal(t, earliest(), model[i], "the earliest timer fires first")
				require.False(t, model[i].After(now))
				require.False(t, timers[i].Running())
				delete(model, i)
			}
		}
		anyTimer := rapid.IntRange(0, len(timers)-1)
		anyTime := rapid.Map(rapid.Int64Range(1, 20), func(s int64) time.Time { return time.Unix(s, 0) })
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				i := anyTimer.Draw(t, "timer")
				model[i] = anyTime.Draw(t, "at")
				h.Set(&timers[i], model[i])
			},
			"stop": func(t *rapid.T) {
				i := anyTimer.Draw(t, "timer")
				delete(model, i)
				h.Set(&timers[i], time.Time{})
			},
			"run": func(t *rapid.T) {
				now = anyTime.Draw(t, "now")
				h.Run(now)
				require.True(t, len(model) == 0 || earliest().After(now), "a due timer has not fired")
			},
			"": func(t *rapid.T) {
				require.Equal(t, earliest(), h.Next())
				for i := range timers {
					require.Equal(t, !model[i].IsZero(), timers[i].Running())
				}
			},
		})
	})
}
