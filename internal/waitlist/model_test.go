package waitlist

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestListAgreesWithASlice(t *testing.T) {
	type call struct {
		began time.Time
		leave func() time.Duration
	}
	testsize.Checks(t, 50, 10000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			var l List
			var model []call
			t.Repeat(map[string]func(*rapid.T){
				"enter": func(*rapid.T) { model = append(model, call{time.Now(), l.Enter()}) },
				"sleep": func(*rapid.T) { time.Sleep(time.Second) },
				"leave": func(t *rapid.T) {
					if i := rapid.IntRange(0, len(model)).Draw(t, "call"); i < len(model) {
						require.Equal(t, time.Since(model[i].began), model[i].leave())
						model = slices.Delete(model, i, i+1)
					}
				},
				"": func(t *rapid.T) {
					var longest time.Duration
					for _, c := range model {
						longest = max(longest, time.Since(c.began))
					}
					calls, oldest := l.State()
					require.Len(t, model, calls)
					require.Equal(t, longest, oldest)
				},
			})
		})
	})
}
