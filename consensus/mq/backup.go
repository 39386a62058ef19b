package mq

import (
	"time"

	"github.com/coterie-go/coterie/consensus"
)

var _ consensus.Restorable = (*Store)(nil)

// Empty reports whether the store has no queue, log or producer: see [consensus.Restorable].
func (s *Store) Empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.state.resources)+s.state.producers.len == 0
}

// Restored ends the restore of a backup: see [consensus.Restorable]. The positions of new records continue after the gap.
// A log that the backup lacks begins at 1 when it is declared again, so reset the positions that its readers keep.
// Delays, deliveries and leases keep their deadlines.
//
// Tokens follow the clock in nanoseconds, and skip at most a second of the gap. If the backup has the first rules, they skip
// all of it; see [Store.Upgrade].
func (s *Store) Restored(now time.Time, gap uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stampGap := gap
	if s.state.upgraded() {
		// Stamps ahead of the clock would falsify ages, and a later restore of an older backup would fall below them.
		stampGap = min(gap, uint64(time.Second))
	}
	s.state.lastStamp = skip(s.state.lastStamp, stampGap)
	retired := s.state.retired.freeze()
	for p := range retired.from(rank{}) {
		putSorted(&s.state.retired, p.rank, skip(p.value, gap))
	}
	for _, r := range s.state.resources {
		if l, ok := r.(*eventLog); ok {
			for i := range l.partitions {
				l.partitions[i].last = skip(l.partitions[i].last, gap)
			}
		}
	}
	s.state.advance(now)
	s.announce()
}

// skip raises a counter. It stops well below the largest number that a snapshot accepts.
func skip(counter, gap uint64) uint64 {
	const limit = 1<<63 - 1<<60
	return counter + min(gap, limit-min(counter, limit))
}
