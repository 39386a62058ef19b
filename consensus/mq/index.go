package mq

// index is a map that gives its memory back, which a Go map never does. When a third is gone, its entries move to a new map, a
// few for each change. The zero value is empty.
type index[K comparable, V any] struct {
	entries map[K]V
	leaving map[K]V // the entries that have not moved yet; nil if there are none
	peak    int     // the largest size of entries
	changes int     // the changes since the move began
}

const (
	smallIndex = 8 // a map of so many entries is not worth a move
	// Entries move in groups, because the first entry of a large map that is nearly empty takes long to find.
	changesPerMove = 64
	entriesPerMove = 8 * changesPerMove
)

func (x *index[K, V]) len() int { return len(x.entries) + len(x.leaving) }

// get returns the value of a key, or the zero value.
func (x *index[K, V]) get(key K) V {
	value, ok := x.entries[key]
	if !ok {
		return x.leaving[key]
	}
	return value
}

func (x *index[K, V]) put(key K, value V) {
	set(&x.entries, key, value)
	x.peak = max(x.peak, len(x.entries))
	x.move(key)
}

func (x *index[K, V]) delete(key K) {
	delete(x.entries, key)
	x.move(key)
	if x.leaving == nil && x.peak > smallIndex && len(x.entries) < x.peak*2/3 {
		*x = index[K, V]{leaving: x.entries}
	}
}

// move follows the change of a key.
func (x *index[K, V]) move(changed K) {
	if x.leaving == nil {
		return
	}
	delete(x.leaving, changed)
	if x.changes++; x.changes%changesPerMove != 0 && len(x.leaving) > entriesPerMove {
		return
	}
	moved := 0
	for key, value := range x.leaving {
		if moved++; moved > entriesPerMove {
			return
		}
		set(&x.entries, key, value)
		delete(x.leaving, key)
	}
	x.leaving, x.peak = nil, max(x.peak, len(x.entries))
}
