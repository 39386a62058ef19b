// Package habittest has the habits of Go programmers as steps for rapid state machines.
package habittest

import (
	"iter"
	"maps"
	"slices"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Reuse overwrites a buffer, as its owner does after a call has returned.
func Reuse(buffer []byte) {
	for i := range buffer {
		buffer[i] = '#'
	}
}

// Loop describes a range over a set or map. Its functions must change both the collection and its model.
type Loop[K comparable] struct {
	Keys     []K // the keys of the model, in an order that is the same in each run
	All      iter.Seq[K]
	Remove   func(K) // nil if the collection only grows
	Update   func(K) // changes the entry, and keeps its key
	Snapshot bool    // All may also yield the keys that were removed before their turn
}

// The actions of a loop on one key.
const (
	read        = "read"
	update      = "update"
	remove      = "remove"
	removeEarly = "remove in the first round"
)

// Range runs a loop that changes the collection. It demands the behaviour of a Go map: each key comes exactly once,
// unless the loop has removed it before.
func Range[K comparable](t *rapid.T, l Loop[K]) {
	t.Helper()
	for range l.All { // an iterator can stop, and can run again
		break
	}
	choices := []string{read, update}
	if l.Remove != nil {
		choices = append(choices, remove, removeEarly)
	}
	pattern := rapid.SliceOfN(rapid.SampledFrom(choices), 1, 4).Draw(t, "loop")
	pending := map[K]string{}
	for i, key := range l.Keys {
		pending[key] = pattern[i%len(pattern)]
	}
	early := slices.DeleteFunc(slices.Clone(l.Keys), func(key K) bool { return pending[key] != removeEarly })
	for key := range l.All {
		switch pending[key] {
		case "":
			t.Fatalf("the loop got %#v, which is repeated, removed or unknown", key)
		case update:
			l.Update(key)
		case remove:
			l.Remove(key)
		}
		delete(pending, key)
		for _, other := range early {
			l.Remove(other)
			if !l.Snapshot {
				delete(pending, other)
			}
		}
		early = nil
	}
	maps.DeleteFunc(pending, func(_ K, action string) bool { return action == removeEarly && l.Snapshot })
	require.Empty(t, pending, "the loop has missed keys")
}

// Keys yields the keys of an iterator over pairs.
func Keys[K, V any](all iter.Seq2[K, V]) iter.Seq[K] {
	return func(yield func(K) bool) {
		for key := range all {
			if !yield(key) {
				return
			}
		}
	}
}
