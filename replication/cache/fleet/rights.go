package fleet

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
)

// rights keeps the old and the new home of a key from working on it at the same time.
//   - A new home writes a key only after the handover of each epoch in which the key may have moved to it.
//   - No home loads or writes a key that is held.
//   - An old home reports an epoch as adopted only when it runs no job for a key that has moved away.
type rights struct {
	handovers []handover           // the oldest first
	waited    uint64               // the epoch of the last handover that has ended
	held      map[string]time.Time // keys whose previous home still runs a Store, and the end of each hold
	orphans   int                  // running jobs for keys that have moved away
	adopted   uint64               // the epoch that was last reported as adopted
}

// handover is the first lease of an epoch. Until its end, an earlier home of a key may have a term, and unknown sharers.
type handover struct {
	epoch   uint64
	until   time.Time
	before  *hashring.Ring[coterie.NodeID] // nil if every key is new to this node
	settled bool                           // the earlier homes and their sharers have stopped, so loads may begin
}

// of reports whether the handovers and holds let a home load and write a key.
func (r *rights) of(key string, home coterie.NodeID) (load, write bool) {
	if _, held := r.held[key]; held {
		return false, false
	}
	load, write = true, true
	for _, h := range r.handovers {
		if h.before == nil || h.before.Locate(key) != home {
			load, write = load && h.settled, false
		}
	}
	return load, write
}

// begin begins the handover of a new epoch. The epochs of an earlier fleet do not count in a new fleet.
func (r *rights) begin(h handover, newFleet bool) {
	if newFleet {
		r.handovers, r.adopted, r.waited = nil, 0, 0
	}
	r.handovers = append(r.handovers, h)
}

// settle notes that all earlier homes and their sharers have stopped.
func (r *rights) settle() {
	for i := range r.handovers {
		r.handovers[i].settled = true
	}
}

func (r *rights) settled() bool {
	return !slices.ContainsFunc(r.handovers, func(h handover) bool { return !h.settled })
}

// adopt returns the epoch to report as adopted, given the current epoch.
func (r *rights) adopt(epoch uint64) uint64 {
	if r.orphans == 0 {
		r.adopted = epoch
	}
	return r.adopted
}

// hold keeps this node from loading and writing a key until the given time.
func (r *rights) hold(key string, until time.Time) {
	if _, held := r.held[key]; held || len(r.held) < maxPending {
		r.held[key] = until
	}
}

// expire ends the handovers and holds whose time is over.
func (r *rights) expire(now time.Time) {
	for len(r.handovers) > 0 && !now.Before(r.handovers[0].until) {
		r.waited = r.handovers[0].epoch
		r.handovers = slices.Delete(r.handovers, 0, 1)
	}
	maps.DeleteFunc(r.held, func(_ string, until time.Time) bool { return !now.Before(until) })
}
