package stream

import (
	"errors"
	"iter"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// Part is a [*State], a [*Value] or a [*Sink]. [Start] replaces its content by the saved content.
// A Part belongs to one running Task.
type Part interface {
	// reset empties the part, and makes it track its changes. It returns the shape of the saved data.
	reset() (shape []string, err error)
	// save writes all data, or the changes since the last such call.
	save(w *codec.Writer, all bool)
	load(r *wire.Reader)
	// loaded follows the last load, and rebuilds the data that is not saved.
	loaded() error
}

// State is a map whose changes a Task saves. The zero value is empty. List it in [Config.Parts].
// Change it only in the functions of a [Flow]. Other goroutines read it in [Task.View].
type State[K comparable, V any] struct {
	table  table[K, V]
	keys   *codec.Codec[K]
	values *codec.Codec[V]
}

// Get returns the value of a key. If you change a map, slice or pointer in the value, call Set.
func (s *State[K, V]) Get(key K) (value V, ok bool) {
	if i := s.table.find(key); i >= 0 {
		return s.table.rows[i].value, true
	}
	return value, false
}

// Set stores a value. It panics if no Task saves the State, or if the key holds a NaN.
func (s *State[K, V]) Set(key K, value V) {
	if !s.table.tracked {
		panic("stream: Set on a State or Value that is not in Config.Parts")
	}
	if hasNaN(key) {
		panic(errNaN)
	}
	*s.table.edit(s.table.put(key)) = value
}

// Delete removes a key, if it exists.
func (s *State[K, V]) Delete(key K) {
	if i := s.table.find(key); i >= 0 {
		s.table.remove(i)
	}
}

// Len returns the number of keys.
func (s *State[K, V]) Len() int { return len(s.table.rows) }

// All yields the entries, in an order that no restart changes. The loop may set any key, and delete its current key.
func (s *State[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for i := s.Len() - 1; i >= 0 && yield(s.table.rows[i].key, s.table.rows[i].value); {
			i = min(i, s.Len()) - 1
		}
	}
}

func (s *State[K, V]) reset() ([]string, error) {
	*s = State[K, V]{table[K, V]{tracked: true}, keyCodec[K](), codec.For[V]("value")}
	return slices.Concat([]string{"it is a State"}, s.keys.Shape, s.values.Shape), errors.Join(s.keys.Err, s.values.Err)
}

func (s *State[K, V]) save(w *codec.Writer, all bool) { s.table.save(w, all, s.keys, s.values.Write) }
func (s *State[K, V]) load(r *wire.Reader)            { s.table.load(r, s.keys, s.values.Read) }
func (s *State[K, V]) loaded() error                  { s.table.index(); return nil }

// Value is a single value that a Task saves, whole, after each batch that sets it. The rules of [State] apply.
type Value[V any] struct{ state State[struct{}, V] }

// Get returns the value, which is zero before the first Set.
func (v *Value[V]) Get() V {
	value, _ := v.state.Get(struct{}{})
	return value
}

// Set replaces the value.
func (v *Value[V]) Set(value V) { v.state.Set(struct{}{}, value) }

func (v *Value[V]) reset() ([]string, error)       { return v.state.reset() }
func (v *Value[V]) save(w *codec.Writer, all bool) { v.state.save(w, all) }
func (v *Value[V]) load(r *wire.Reader)            { v.state.load(r) }
func (v *Value[V]) loaded() error                  { return v.state.loaded() }
