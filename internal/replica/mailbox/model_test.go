package mailbox

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestMailboxAgreesWithASlice(t *testing.T) {
	testsize.Checks(t, 50, 10000)
	rapid.Check(t, func(t *rapid.T) {
		m := New()
		var model, taken, wantTaken []any
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				for _, item := range rapid.SliceOf(rapid.SampledFrom([]any{1, 2, "a", "b"})).Draw(t, "items") {
					m.Put(item)
					model = append(model, item)
				}
			},
			"take": func(t *rapid.T) {
				if len(model) == 0 {
					t.Skip("Take would block")
				}
				taken, wantTaken, model = m.Take(taken), model, nil
			},
			"take the first string": func(t *rapid.T) {
				i := slices.IndexFunc(model, func(item any) bool { return item == "a" || item == "b" })
				got, ok := TakeFirst[string](m)
				require.Equal(t, i >= 0, ok)
				if ok {
					require.Equal(t, model[i], got)
					model = slices.Delete(model, i, i+1)
				}
			},
			"": func(t *rapid.T) { require.Equal(t, wantTaken, taken, "a batch is valid until the next Take") },
		})
	})
}
