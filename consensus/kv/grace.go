package kv

import (
	"container/heap"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// outageAfter is a rule of Apply. A working leader writes an entry when a lease ends. If the next entry comes so much later, then
// the owners could not renew either.
const outageAfter = 100 * time.Millisecond

// extendAfterOutage gives the grace to each lease that would end within it, if the log has stood still.
func (l *leases) extendAfterOutage(now time.Time, grace time.Duration) {
	if grace == 0 || len(l.heap) == 0 || now.Sub(l.next()) <= outageAfter {
		return
	}
	for _, x := range l.heap {
		// Without the mark, a cluster that fails again and again would keep the lock of a dead owner forever.
		if end := now.Add(min(grace, x.ttl)); !x.graced && x.expires.Before(end) {
			x.expires = end
			x.graced = true
		}
	}
	heap.Init(&l.heap)
}

// Rules returns 1 if Config.LeaseGrace is set: see consensus.Upgrader. Otherwise it returns 0, and the replica announces nothing.
func (s *Store) Rules() int {
	if s.cfg.LeaseGrace == 0 {
		return 0
	}
	return 1
}

// Upgrade returns the command that gives all replicas the Config.LeaseGrace of this one, or nil: see consensus.Upgrader.
func (s *Store) Upgrade() []byte {
	if s.cfg.LeaseGrace == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.grace == s.cfg.grace() {
		return nil
	}
	return wire.AppendUvarint(start(cmdGrace), uint64(s.cfg.grace()))
}

func (c Config) grace() time.Duration { return min(max(c.LeaseGrace, 0), MaxTTL) }

func (s *state) setGrace(grace time.Duration) {
	s.grace = grace
	if grace > 0 {
		return
	}
	for _, x := range s.leases.heap { // no snapshot holds the marks from now on
		x.graced = false
	}
}
