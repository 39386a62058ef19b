package mq

import (
	"slices"
	"time"
)

// A leap of the log's clock must not empty the store. So the deadlines that destroy messages count only a part of a long gap
// between two entries. Ticks keep the gaps of an idle log short.
const (
	longestGap = 25 * time.Hour
	idleTick   = 12 * time.Hour
	maxGaps    = 64 // the gaps that are remembered
)

// gap is the part of the time after an entry that does not count.
type gap struct{ after, length uint64 }

// noteGap follows a move of the clock from the time before.
func (s *state) noteGap(before uint64) {
	if !s.upgraded() || s.alarms.len == 0 || s.now-before <= uint64(longestGap) {
		return
	}
	g := gap{before, s.now - before - uint64(longestGap)}
	s.gaps = slices.Concat(s.gaps[max(len(s.gaps)+1-maxGaps, 0):], []gap{g}) // a snapshot may be reading the old list
	s.gapCount++
	for _, r := range s.resources {
		if q, ok := r.(*queue); ok && q.ends != 0 {
			q.ends += g.length
		}
		s.schedule(r)
	}
}

// uncounted returns the length of the gaps since a time.
func (s *state) uncounted(since uint64) (length uint64) {
	for _, g := range s.gaps {
		if g.after >= since {
			length += g.length
		}
	}
	return length
}

// lapsed reports whether the TTL of a message has ended. It first moves that end past the gaps, so no gap has to visit all messages.
func (s *state) lapsed(p *progress) bool {
	if !s.passed(p.expires) {
		return false
	}
	for _, g := range s.gaps[max(len(s.gaps)-int(s.gapCount-p.gapCount), 0):] {
		p.expires += g.length
	}
	p.gapCount = s.gapCount
	return s.passed(p.expires)
}
