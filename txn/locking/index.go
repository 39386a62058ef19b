package locking

import (
	"slices"

	"github.com/coterie-go/coterie/txn/internal/sorted"
)

// index holds the committed values, and their keys in order.
type index struct {
	values map[string][]byte
	keys   sorted.Keys
	bytes  int
}

func (x *index) apply(writes map[string]write) {
	for key, w := range writes {
		old, exists := x.values[key]
		x.bytes += len(w.value) - len(old)
		switch {
		case !w.deleted:
			x.values[key] = slices.Clip(w.value) // with spare capacity, the appends of two readers would overwrite each other
			if !exists {
				x.bytes += len(key)
				x.keys.Insert(key)
			}
		case exists:
			delete(x.values, key)
			x.bytes -= len(key)
			x.keys.Remove(key)
		}
	}
}
