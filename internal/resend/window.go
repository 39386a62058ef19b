package resend

import (
	"cmp"
	"time"
)

const (
	// leastWindow is the first size of a Window in bytes, and its smallest.
	leastWindow = 256 << 10
	// largestWindow is the default of Window.Largest. It is half of the default queue of package tcp, so that the queue drops nothing.
	largestWindow = 8 << 20
	// overhead is the number of bytes that a message costs beside its payload. It also bounds the number of messages in flight.
	overhead = 64
)

// Window bounds the bytes in flight on a link that keeps messages in order. It grows while responses come in time, and
// shrinks to the bytes that the link carries in a round trip plus Delay.
type Window struct {
	Timer                 // learns from each response
	Delay   time.Duration // required: how long messages may wait in the link's queue
	Largest int           // the size to which the window may grow, in bytes; default 8 MiB

	sent, passed uint64    // bytes, ever
	since        time.Time // the last response, or the end of the last idle time
	observed     time.Time // the last response that the Timer has seen
	size         int
	latency      time.Duration // the part of a response time that does not depend on the bytes in flight
}

// Mark is the place of a message in a Window.
type Mark struct {
	end   uint64    // Window.sent after the message
	ahead int       // the bytes in flight at that moment
	since time.Time // all of these bytes have arrived after this time
}

// InFlight returns the bytes that may still be on the link.
func (w *Window) InFlight() int { return int(w.sent - w.passed) }

// Room returns the bytes that may be sent now. While it is positive, one more message of any size may be sent.
func (w *Window) Room() int { return max(w.size, leastWindow) - w.InFlight() }

// Sent notes a message, also if the Window has no room.
func (w *Window) Sent(now time.Time, bytes int) Mark {
	if w.InFlight() == 0 {
		if w.size > leastWindow && now.Sub(w.since) > 4*w.Delay {
			w.size = leastWindow // other traffic may have taken the link meanwhile
		}
		w.since = now
	}
	w.sent += uint64(bytes + overhead)
	return Mark{end: w.sent, ahead: w.InFlight(), since: w.since}
}

// Passed notes that a message and all earlier ones have left the link: they have arrived, or are lost.
func (w *Window) Passed(now time.Time, m Mark) {
	if m.end <= w.passed {
		return
	}
	w.passed = m.end
	w.since = now
	took := now.Sub(m.since)
	// One loss delays all short messages behind it. They count as one sample, or each would raise the timeout.
	if m.ahead >= bulk || !m.since.Before(w.observed) {
		w.Observe(m.ahead, took)
		w.observed = now
	}
	w.observeLatency(m.ahead, took)
	if m.ahead >= bulk {
		w.resize(m.ahead, took)
	}
}

// observeLatency keeps a long round trip or a slow disk from closing the window. A sender of long messages sees no idle link, so
// this counts the time that the bytes cannot explain at 1 MiB/s. On a slower link the window stays near its smallest size anyway.
func (w *Window) observeLatency(bytes int, took time.Duration) {
	unexplained := took - time.Duration(bytes)*time.Second>>20
	// The queue of another sender can look like latency. Without the bound, the two queues would raise each other.
	w.latency = min(max(w.latency, unexplained), took, 2*w.Delay)
}

// resize takes the time that so many bytes in flight have needed.
func (w *Window) resize(bytes int, took time.Duration) {
	limit := w.latency + w.Delay
	fits := 2 * bytes
	if took > w.latency+w.Delay/2 {
		fits = int(float64(bytes) * float64(limit) / float64(took))
	}
	if took <= limit {
		w.size = min(max(w.size, fits), cmp.Or(w.Largest, largestWindow)) // a sender with few bytes has not tested the window
	} else {
		w.size = min(w.size, fits)
	}
}
