package mq

import (
	"maps"
	"slices"
	"time"
)

// A leap of the log's clock must not empty the store. So the deadlines that destroy messages count only a part of a long gap
// between two entries. Ticks keep the gaps of an idle log short.
const (
	longestGap = 25 * time.Hour
	idleTick   = 12 * time.Hour
	maxGaps    = 64          // the gaps that are remembered
	leastLeap  = time.Minute // a smaller correction is not worth an entry
)

// gap is the part of the time after an entry that does not count.
type gap struct {
	after, length uint64
	leap          uint64 // the part of the length that never passed, as a later wall clock has shown; 0 before thirdRules
}

// noteGap follows a move of the clock from the time before.
func (s *state) noteGap(before uint64) {
	if !s.upgraded() || s.alarms.len == 0 || s.now-before <= uint64(longestGap) {
		return
	}
	g := gap{after: before, length: s.now - before - uint64(longestGap)}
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

// gapsOf returns the gaps that the end of a message's TTL does not include yet.
func (s *state) gapsOf(p *progress) []gap {
	return s.gaps[max(len(s.gaps)-int(s.gapCount-p.gapCount), 0):]
}

// deletion returns the end of a message's TTL if none of the gaps has passed.
func (s *state) deletion(p *progress) uint64 {
	at := p.expires
	for _, g := range s.gapsOf(p) {
		at += g.length
	}
	return at
}

// lapsed reports whether the TTL of a message has ended. It first moves that end, so no gap has to visit all messages. Under
// thirdRules only leaps move it.
func (s *state) lapsed(p *progress) bool {
	if !s.passed(p.expires) {
		return false
	}
	if s.rules < thirdRules {
		p.expires, p.gapCount = s.deletion(p), s.gapCount
		return s.passed(p.expires)
	}
	gaps, end := s.gapsOf(p), p.expires
	for i, g := range gaps {
		end += g.leap
		if !s.passed(end) {
			// The later gaps stay with the message, because they may turn out to be leaps too.
			p.expires, p.gapCount = end, s.gapCount-uint16(len(gaps[i+1:]))
			return false
		}
	}
	return true
}

// ClockAhead takes the time by which the log's clock is ahead of the leader's wall clock. It returns the command that gives
// this time back to the TTLs of messages, or nil if there is nothing to give back. See "Clocks" in the package comment.
//
// The leaders of this library call it and propose the command, except in Byzantine groups.
func (s *Store) ClockAhead(by time.Duration) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if by <= 0 || s.state.rules < thirdRules || slices.Equal(s.state.gaps, withLeaps(s.state.gaps, uint64(by))) {
		return nil
	}
	return (&request{verb: verbClockAhead, ahead: uint64(by)}).encode()
}

// withLeaps returns a copy of the gaps, in which the newest ones explain a log's clock that is ahead by so many nanoseconds.
func withLeaps(gaps []gap, ahead uint64) []gap {
	gaps = slices.Clone(gaps)
	for i, g := range slices.Backward(gaps) {
		if leap := min(ahead, g.length); leap > g.leap+uint64(leastLeap) {
			gaps[i].leap = leap
		}
		ahead -= min(ahead, g.length+uint64(longestGap))
	}
	return gaps
}

// noteLeaps applies the command of ClockAhead.
func (s *state) noteLeaps(ahead uint64) {
	s.gaps = withLeaps(s.gaps, ahead)
	for _, r := range slices.SortedFunc(maps.Values(s.resources), byID) { // reveal assigns stamps
		if q, ok := r.(*queue); ok {
			q.reveal()
		}
	}
}
