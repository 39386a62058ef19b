package resend

import (
	"slices"
	"time"
)

// Stream is a Window for numbered entries that the receiver acknowledges cumulatively, as in a replicated log.
type Stream struct {
	Window
	runs []run // in flight, oldest first
}

type run struct {
	last uint64
	mark Mark
}

// NewStream returns an empty Stream. For first see [Timer], and for delay see [Window].
func NewStream(first, delay time.Duration) Stream {
	return Stream{Window: Window{Timer: Timer{First: first}, Delay: delay}}
}

// SentThrough notes a message whose newest entry is last.
func (s *Stream) SentThrough(now time.Time, last uint64, bytes int) {
	s.runs = append(s.runs, run{last, s.Sent(now, bytes)})
}

// AckedThrough notes that the entries through last have arrived.
func (s *Stream) AckedThrough(now time.Time, last uint64) {
	n := 0
	for n < len(s.runs) && s.runs[n].last <= last {
		n++
	}
	if n > 0 {
		s.Passed(now, s.runs[n-1].mark)
		s.runs = slices.Delete(s.runs, 0, n)
	}
}

// Awaited returns the bytes that may have to cross the link before the next acknowledgement: the oldest message, or the peer's
// own window, behind which the acknowledgement waits. Pass them to [Timer.Timeout], and count from the last acknowledgement.
func (s *Stream) Awaited() int {
	if len(s.runs) == 0 {
		return 0
	}
	oldest := int(s.runs[0].mark.end - s.passed)
	return min(s.InFlight(), max(oldest, leastWindow))
}

// Messages returns the number of messages in flight.
func (s *Stream) Messages() int { return len(s.runs) }

// Restart forgets the messages in flight, because they are lost or obsolete. The window begins again at its smallest size.
func (s *Stream) Restart() {
	s.Window = Window{Timer: s.Timer, Delay: s.Delay, Largest: s.Largest}
	s.runs = s.runs[:0]
}
