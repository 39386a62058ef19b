package crdttest

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFingerprintsIgnoreOnlyAccidents(t *testing.T) {
	type private struct {
		at time.Time
		n  *int
	}
	type ring struct{ Next *ring }
	newRing := func() *ring {
		r := new(ring)
		r.Next = r
		return r
	}
	now := time.Now()
	exact, loose := fingerprinter{}, fingerprinter{anyOrder: true, skipPrivate: true}
	for name, c := range map[string]struct {
		a, b                   any
		exactEqual, looseEqual bool
	}{
		"nil and empty":    {[]any{[]int(nil), counts(nil)}, []any{[]int{}, counts{}}, true, true},
		"NaN":              {math.NaN(), -math.NaN(), true, true},
		"negative zero":    {math.Copysign(0, -1), 0.0, true, true},
		"type of a number": {1_000_000_000, 1e9, true, true},
		"zone of a time":   {map[int]private{1: {at: now}}, map[int]private{1: {at: now.UTC()}}, true, true},
		"cycle":            {newRing(), newRing(), true, true},
		"order":            {[]string{"ab", "c"}, []string{"c", "ba"}, false, true},
		"private pointer":  {private{n: new(1)}, private{n: new(2)}, false, true},
		"pointer":          {new(true), new(false), false, false},
		"time":             {private{at: now}, private{at: now.Add(1)}, false, false},
		"swapped values":   {counts{"a": 1, "b": 2}, counts{"a": 2, "b": 1}, false, false},
		"nesting":          {[][]int{{1}, {}}, [][]int{{1}}, false, false},
	} {
		require.Equal(t, c.exactEqual, exact.of(c.a) == exact.of(c.b), name)
		require.Equal(t, c.looseEqual, loose.of(c.a) == loose.of(c.b), name)
	}
}
