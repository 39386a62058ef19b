package recent

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/txn"
)

func TestMapAgreesWithAList(t *testing.T) {
	type entry struct {
		id    txn.ID
		value int
	}
	ids := []txn.ID{"a", "b", "c", "d", "e", "f"}
	rapid.Check(t, func(t *rapid.T) {
		m := Map[int]{Limit: rapid.IntRange(1, 4).Draw(t, "limit")}
		var model []entry // oldest first
		find := func(id txn.ID) int { return slices.IndexFunc(model, func(e entry) bool { return e.id == id }) }
		for value, id := range rapid.SliceOf(rapid.SampledFrom(ids)).Draw(t, "puts") {
			var dropped entry
			if i := find(id); i >= 0 {
				model[i].value = value
			} else if model = append(model, entry{id, value}); len(model) > m.Limit {
				dropped, model = model[0], model[1:]
			}
			gone, was := m.Put(id, value)
			require.Equal(t, dropped, entry{gone, was})

			var all []entry
			for id, value := range m.All() {
				all = append(all, entry{id, value})
			}
			require.Equal(t, model, all)
			require.Equal(t, len(model), m.Len())
			for _, id := range ids {
				got, ok := m.Get(id)
				require.Equal(t, find(id) >= 0, ok)
				require.True(t, !ok || got == model[find(id)].value)
			}
		}
	})
}
