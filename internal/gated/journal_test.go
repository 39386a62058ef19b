package gated

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// The oracle is a journal that deletes all that Keep permits.
func TestKeepLeavesTheRecordsOfTheCoreAndOneOfTheGate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var j interleaving
		var journal, wanted [][]byte
		for batch := range rapid.IntRange(1, 30).Draw(t, "batches") {
			var r coterie.Ready
			for i := range rapid.IntRange(0, 3).Draw(t, "records") {
				r.Save = append(r.Save, []byte{1, byte(batch), byte(i)})
			}
			wanted = append(wanted, r.Save...)
			if r.Keep = rapid.IntRange(0, len(wanted)).Draw(t, "keep"); r.Keep > 0 {
				wanted = wanted[len(wanted)-r.Keep:]
			}
			if cut := j.pass(&r); cut || batch == 0 || rapid.Bool().Draw(t, "changed") {
				j.add(&r, new(greeting.Record).Encode())
			}
			if journal = append(journal, r.Save...); r.Keep > 0 {
				journal = journal[len(journal)-r.Keep:]
			}
			require.True(t, slices.ContainsFunc(journal, greeting.IsRecord))
			require.True(t, slices.EqualFunc(wanted, slices.DeleteFunc(slices.Clone(journal), greeting.IsRecord), slices.Equal))
		}
	})
}
