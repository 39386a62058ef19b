package sqllock

import (
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/lock"
)

// endedLeases is a cache of a Client's lost and released leases. Safety does not depend on it. The zero value is ready to use.
//
// Suppose that workers run overlapping checked transactions until Check fails. Their row locks would prevent the next
// grant, so the table alone would never stop them.
type endedLeases [256]atomic.Pointer[lock.Lease]

func (e *endedLeases) slot(name string) *atomic.Pointer[lock.Lease] {
	return &e[xxhash.Sum64String(name)%uint64(len(e))]
}

func (e *endedLeases) add(lease *lock.Lease) { e.slot(lease.Name()).Store(lease) }

func (e *endedLeases) has(name string, token uint64) bool {
	lease := e.slot(name).Load()
	return lease != nil && lease.Name() == name && lease.Token() == token
}
