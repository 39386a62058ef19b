package sqllock

import (
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

// endedLeases is a cache of a Client's lost and released leases. Safety does not depend on it. The zero value is ready to use.
//
// Suppose that workers run overlapping checked transactions until Check fails. Their row locks would prevent the next
// grant, so the table alone would never stop them.
type endedLeases [256]atomic.Pointer[endedLease]

type endedLease struct {
	name   string
	token  uint64
	retake time.Time // until then, Acquire leaves the lock to other Clients
}

func (e *endedLeases) slot(name string) *atomic.Pointer[endedLease] {
	return &e[xxhash.Sum64String(name)%uint64(len(e))]
}

func (e *endedLeases) add(lease endedLease) { e.slot(lease.name).Store(&lease) }

// last returns the lease of a name that has ended last.
func (e *endedLeases) last(name string) (_ endedLease, found bool) {
	if lease := e.slot(name).Load(); lease != nil && lease.name == name {
		return *lease, true
	}
	return endedLease{}, false
}
