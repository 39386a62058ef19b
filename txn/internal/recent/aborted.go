package recent

import "github.com/coterie-go/coterie/txn"

// MaxAborted is the number of IDs that an [Aborted] holds.
const MaxAborted = 1 << 16

// Aborted holds the newest IDs whose work a store has discarded. Late work under such an ID must not commit alone.
// The zero value is empty.
type Aborted struct {
	saved Map[bool] // true if the store's journal has the ID
}

// Add notes an ID, and whether the journal has it. It ignores the empty ID of a local transaction.
func (a *Aborted) Add(id txn.ID, saved bool) {
	if was, _ := a.saved.Get(id); id != "" && !was {
		a.saved.Limit = MaxAborted
		a.saved.Put(id, saved)
	}
}

// Has reports whether work under the ID must be rejected.
func (a *Aborted) Has(id txn.ID) bool { return a.saved.Has(id) }

// Save returns the IDs that the store must now write, oldest first. A checkpoint needs all IDs. A Close needs only the
// IDs that the journal lacks.
func (a *Aborted) Save(all bool) (ids []txn.ID) {
	for id, saved := range a.saved.All() {
		if all || !saved {
			ids = append(ids, id)
			a.saved.Put(id, true)
		}
	}
	return ids
}
