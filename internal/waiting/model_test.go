package waiting

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestCallsAgreeWithAMap(t *testing.T) {
	testsize.Checks(t, 50, 10000)
	rapid.Check(t, func(t *rapid.T) {
		var calls Calls[int, int]
		var all []<-chan int
		model, ids := map[int]<-chan int{}, rapid.IntRange(0, 3)
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				id := ids.Draw(t, "id")
				model[id] = calls.Add(id)
				all = append(all, model[id])
			},
			"answer": func(t *rapid.T) {
				id, value := ids.Draw(t, "id"), rapid.Int().Draw(t, "value")
				if calls.Answer(id, value); model[id] != nil {
					require.Len(t, model[id], 1)
					require.Equal(t, value, <-model[id])
				}
				delete(model, id)
			},
			"forget": func(t *rapid.T) {
				id := ids.Draw(t, "id")
				calls.Forget(id)
				delete(model, id)
			},
			"": func(t *rapid.T) {
				require.Len(t, model, calls.Len())
				require.False(t, slices.ContainsFunc(all, func(c <-chan int) bool { return len(c) > 0 }), "a stray response")
			},
		})
	})
}
