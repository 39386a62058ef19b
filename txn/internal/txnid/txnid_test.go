package txnid

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

// slowParse accepts an ID if Make spells its parts the same way.
func slowParse(id txn.ID) []any {
	if parts := strings.Split(string(id), "/"); len(parts) > 2 {
		node := coterie.NodeID(strings.Join(parts[:len(parts)-2], "/"))
		epoch, err1 := strconv.ParseUint(parts[len(parts)-2], 10, 64)
		seq, err2 := strconv.ParseUint(parts[len(parts)-1], 10, 64)
		if node != "" && err1 == nil && err2 == nil && Make(node, epoch, seq) == id {
			return []any{node, epoch, seq, true}
		}
	}
	return []any{coterie.NodeID(""), uint64(0), uint64(0), false}
}

func TestParseAcceptsExactlyTheIDsOfMake(t *testing.T) {
	parts := []string{
		"", "a", "0", "7", "07", "10", "+1", "a1", ":", strconv.FormatUint(math.MaxUint64, 10),
		"18446744073709551616", "99999999999999999999", "100000000000000000000",
	}
	ids := slices.Clone(parts)
	for i := 0; strings.Count(ids[i], "/") < 3; i++ {
		for _, part := range parts {
			ids = append(ids, ids[i]+"/"+part)
		}
	}
	for _, id := range ids {
		node, epoch, seq, ok := Parse(txn.ID(id))
		require.Equal(t, slowParse(txn.ID(id)), []any{node, epoch, seq, ok}, id)
	}
}

func TestMapAgreesWithAPlainMap(t *testing.T) {
	ids := rapid.Custom(func(t *rapid.T) txn.ID {
		return Make("a", rapid.Uint64Range(1, 2).Draw(t, "epoch"), rapid.Uint64Range(0, 24).Draw(t, "seq"))
	})
	anyIDs := rapid.OneOf(ids, rapid.SampledFrom([]txn.ID{"", "a/1/", "a/1//", "a/1/:", "a/1/1x"}))
	rapid.Check(t, func(t *rapid.T) {
		var m Map[int]
		want := map[txn.ID]int{}
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				id, value := ids.Draw(t, "id"), rapid.IntRange(0, 99).Draw(t, "value")
				m.Put(id, value)
				want[id] = value
			},
			"delete": func(t *rapid.T) {
				id := anyIDs.Draw(t, "id")
				require.Equal(t, want[id], m.Delete(id))
				delete(want, id)
			},
			"": func(t *rapid.T) {
				id := anyIDs.Draw(t, "id")
				require.Equal(t, want[id], m.Get(id))
				require.Equal(t, len(want), m.Len())
				require.Equal(t, slices.Sorted(maps.Values(want)), slices.Sorted(m.Values()))
			},
		})
		for id := range want {
			m.Delete(id)
		}
		require.Empty(t, m.pages)
	})
}
