package clocksync

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/clock"
)

// ErrNoMajority is returned when too few sources agree on a time.
var ErrNoMajority = errors.New("clocksync: no agreement among sources")

// Sample is the result of one exchange with a time server.
type Sample struct {
	At     time.Time     // the local clock's reading when the response came
	Offset time.Duration // to add to the local clock, as far as is known
	Delay  time.Duration // round trip, without the time spent at the server
	Error  time.Duration // the most by which Offset is off
}

// NewSample computes a Sample from the four times of an exchange (RFC 5905, §8). The times sent and got are readings of
// the local clock; received and answered are readings of the server's clock. The server states that its clock is right
// to within dispersion.
func NewSample(sent, received, answered, got time.Time, dispersion time.Duration) (Sample, error) {
	delay := got.Sub(sent) - answered.Sub(received)
	if delay < 0 || got.Before(sent) || answered.Before(received) || dispersion < 0 || dispersion > maxOffset {
		return Sample{}, fmt.Errorf("clocksync: impossible exchange: %v here, %v at the server, dispersion %v",
			got.Sub(sent), answered.Sub(received), dispersion)
	}
	// Halve each difference before the sum: the sum of two offsets of centuries would overflow.
	there, back := received.Sub(sent), answered.Sub(got)
	return Sample{At: got, Offset: there/2 + back/2, Delay: delay, Error: delay/2 + dispersion + 1}, nil
}

// Interval returns the span that contained the true time when the local clock read At. Pass it to IntervalClock.Sync.
func (s Sample) Interval() clock.Interval {
	mid := s.At.Add(s.Offset)
	return clock.Interval{Earliest: mid.Add(-s.Error), Latest: mid.Add(s.Error)}
}

// edge is an end of an interval of times or offsets.
type edge[T any] struct {
	at    T
	delta int // +1 begins, -1 ends
}

// Marzullo returns the span of all times that lie in at least len(intervals)-faulty of the intervals (Marzullo and
// Owicki, "Maintaining the Time in a Distributed System", 1983). If no more than faulty of the intervals do not contain
// the true time, the span contains it. It returns ErrNoMajority if no time lies in that many intervals.
func Marzullo(intervals []clock.Interval, faulty int) (clock.Interval, error) {
	if faulty < 0 || faulty >= len(intervals) {
		return clock.Interval{}, fmt.Errorf("clocksync: %d faulty of %d intervals", faulty, len(intervals))
	}
	edges := make([]edge[time.Time], 0, 2*len(intervals))
	for _, i := range intervals {
		if i.Latest.Before(i.Earliest) {
			return clock.Interval{}, fmt.Errorf("clocksync: interval ends before it begins: %v", i)
		}
		// Round(0) removes the monotonic readings. Otherwise readings of different clocks would be compared instead of
		// the times.
		edges = append(edges, edge[time.Time]{i.Earliest.Round(0), 1}, edge[time.Time]{i.Latest.Round(0), -1})
	}
	low, high, ok := span(edges, time.Time.Compare, len(intervals)-faulty)
	if !ok {
		return clock.Interval{}, fmt.Errorf("%w: of %d intervals, no %d intersect",
			ErrNoMajority, len(intervals), len(intervals)-faulty)
	}
	return clock.Interval{Earliest: low, Latest: high}, nil
}

// span returns the first and the last point that at least need intervals cover. Intervals are closed: if one ends where
// another begins, they share that point.
func span[T any](edges []edge[T], compare func(a, b T) int, need int) (low, high T, ok bool) {
	slices.SortFunc(edges, func(a, b edge[T]) int {
		return cmp.Or(compare(a.at, b.at), b.delta-a.delta)
	})
	depth := 0
	for _, e := range edges {
		if e.delta > 0 {
			if depth++; depth == need && !ok {
				low, ok = e.at, true
			}
			continue
		}
		if depth == need {
			high = e.at
		}
		depth--
	}
	return low, high, ok
}
