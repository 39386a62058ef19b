package snap

import "time"

// Window controls the transfer of a snapshot in chunks between two nodes. It decides which chunk to send next, how many
// may be in flight, and when to send a chunk again. It stands at the end that drives the transfer: in a [Push], or in a
// [Receiver] that pulls.
//
// The number of chunks in flight grows while round trips stay short. It shrinks when they take more than twice the
// shortest time, because more chunks would only wait in a queue, in front of other messages. A lost chunk is sent again
// with all chunks after it. This happens when the other side reports a gap, or after a silence that depends on the
// measured round trips.
//
// Times are points of the caller's monotonic clock, counted from any origin. A Window has no goroutine or timer, and is
// not safe for concurrent use.
type Window struct {
	size    int64
	chunk   int
	most    int           // chunks in flight at most
	longest time.Duration // no wait is longer

	arrived int64 // everything before it has arrived
	next    int64 // offset of the next chunk
	repeats int64 // chunks that end before it may have been sent twice: their round trips say nothing
	flights []flight
	unread  int // chunks that a Sender is reading: a slow disk is no silence of the other side

	limit    int   // chunks in flight, now
	round    int64 // the limit changes once a round trip: when everything before this offset has arrived
	steady   bool  // a queue has been seen, so that the limit grows slowly
	slow     bool  // the last round trip was long
	trip     time.Duration
	jitter   time.Duration // mean difference of a round trip from trip
	shortest time.Duration
	wait     time.Duration // the silence after which to send again
	heard    time.Duration // the last progress, or the beginning
	silent   bool          // nothing has arrived since Expired
}

// flight is a chunk in flight.
type flight struct {
	offset, end int64
	at          time.Duration // when Next returned it, or when it was sent
}

const (
	minWait  = 20 * time.Millisecond // below it a pause of the other side looks like a loss
	harmless = 20 * time.Millisecond // a round trip this short is never taken for a queue
)

// NewWindow begins a transfer of size bytes in chunks of chunk bytes. At most most bytes are in flight, but always at
// least one chunk. Until a round trip has been measured, a chunk is sent again after timeout, then after twice that,
// and so on.
func NewWindow(now time.Duration, size int64, chunk, most int, timeout time.Duration) Window {
	chunk = max(chunk, 1)
	return Window{
		size: size, chunk: chunk, most: max(most/chunk, 1), longest: 8 * timeout, limit: 1, wait: timeout, heard: now,
	}
}

// Next returns the next chunk to send, or to ask for, and counts it as in flight. It returns false while enough chunks
// are in flight.
func (w *Window) Next(now time.Duration) (offset int64, length int, ok bool) {
	if w.next >= w.size || len(w.flights) >= w.limit {
		return 0, 0, false
	}
	if len(w.flights) == 0 {
		w.heard = now // silence begins with the first chunk that could be answered
	}
	offset = w.next
	length = int(min(int64(w.chunk), w.size-offset))
	w.next += int64(length)
	w.flights = append(w.flights, flight{offset, w.next, now})
	return offset, length, true
}

// Sent records that a chunk leaves only now, because it had to be read from a file after Next. It returns false if the
// chunk need not be sent: Next will return it again, or it has arrived.
func (w *Window) Sent(now time.Duration, offset int64) bool {
	w.unread = max(w.unread-1, 0)
	for i := range w.flights {
		if f := &w.flights[i]; f.offset == offset {
			f.at = now
			if i == 0 {
				w.heard = now
			}
			return true
		}
	}
	return false
}

// Arrived records that everything before an offset has arrived. It reports whether the offset is higher than before. If
// the same offset is reported again, a chunk arrived after a gap. Then Next returns the chunks from this offset on
// again. After a silence any offset is accepted, because the other side may have lost its data.
func (w *Window) Arrived(now time.Duration, offset int64) (progress bool) {
	switch {
	case offset > w.size:
		return false // nonsense
	case offset <= w.arrived && w.silent:
		lost := offset < w.arrived
		w.arrived, w.silent = offset, false
		w.back(1) // the long wait stays until a round trip is measured, because the path may have become slower
		if lost {
			w.repeats, w.round = offset, offset
		}
		return false
	case offset < w.arrived:
		return false // late
	case offset == w.arrived:
		// Up to repeats the report may answer a chunk that came twice. To send again would cause the next such report.
		if len(w.flights) > 0 && (offset > w.repeats || w.repeats == 0) {
			w.back(max(w.limit/2, 1))
		}
		return false
	}
	w.arrived, w.heard, w.silent = offset, now, false
	n := 0
	for n < len(w.flights) && w.flights[n].end <= offset {
		n++
	}
	if n > 0 && w.flights[n-1].end > w.repeats {
		w.measure(now - w.flights[n-1].at)
	}
	w.flights = append(w.flights[:0], w.flights[n:]...)
	w.next = max(w.next, offset)
	w.pace()
	return true
}

// measure updates the estimates with a round trip, with the weights of RFC 6298.
func (w *Window) measure(trip time.Duration) {
	if w.shortest == 0 {
		w.trip, w.jitter, w.shortest = trip, trip/2, max(trip, 1)
	} else {
		w.jitter += ((trip - w.trip).Abs() - w.jitter) / 4
		w.trip += (trip - w.trip) / 8
		w.shortest = max(min(w.shortest, trip), 1)
	}
	w.wait = min(max(2*w.trip+4*w.jitter, minWait), w.longest)
	w.slow = trip > max(2*w.shortest, harmless)
	w.steady = w.steady || trip > max(5*w.shortest/4, harmless)
}

// pace changes the limit once per round trip.
func (w *Window) pace() {
	if w.arrived < w.round {
		return
	}
	w.round = w.next
	switch {
	case w.slow && w.limit == 1: // one chunk makes no queue, so the path itself is slower now, as by a node that waits for its disk
		w.shortest, w.limit = w.trip, 2
	case w.slow:
		w.limit = max(w.limit*3/4, 1)
	case w.steady:
		w.limit++
	default:
		w.limit *= 2
	}
	w.limit = min(w.limit, w.most)
}

// back goes back to the first missing chunk, so that all missing chunks are sent again.
func (w *Window) back(limit int) {
	w.repeats, w.round = max(w.repeats, w.next), w.next
	w.next, w.flights, w.limit, w.steady = w.arrived, w.flights[:0], limit, true
}

// Due returns the time at which to call Expired, or false while nothing is in flight or a chunk is being read.
func (w *Window) Due() (at time.Duration, ok bool) {
	return w.heard + w.wait, len(w.flights) > 0 && w.unread == 0
}

// Expired reports whether the other side has been silent for too long. Next then returns the first missing chunk again, and
// the next silence may be twice as long.
func (w *Window) Expired(now time.Duration) bool {
	if at, ok := w.Due(); !ok || now < at {
		return false
	}
	w.back(1)
	w.silent = true
	w.wait = min(2*w.wait, w.longest)
	return true
}

// Offset returns the number of bytes that have arrived.
func (w *Window) Offset() int64 { return w.arrived }

// Heard returns the time of the last arrival. If the oldest chunk in flight was sent later, it returns that time.
func (w *Window) Heard() time.Duration { return w.heard }
