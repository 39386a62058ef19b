package resend

import (
	"iter"
	"slices"
	"time"
)

// Link holds the requests to one peer that are in flight, or wait for room in the window. The caller names each request by
// an id below 1<<63, and sends a request only when Offer permits it. It uses a Link in three places:
//
//   - For a new request, and once in each First while the request lacks its response, it calls Offer and then Probe.
//   - For each response it calls Responded, offers the requests of Due, and calls Probe.
//   - When a request needs no response any more, it calls Withdraw.
//
// A link that reorders messages causes some needless copies, but none sooner than First.
type Link struct {
	window Window

	flight   []flying          // in the order of sending
	departed uint64            // the number of messages that have left flight
	numbers  map[uint64]uint64 // by id, the number of a message in flight; flight[0] has the number departed

	queue   []uint64        // ids for Due, oldest first; only those in waiting count
	waiting map[uint64]bool // true for a request that was lost

	quiet  time.Time // the start of the silence, or the last probe
	probed uint64    // the number of messages before the last probe
	probes int       // the probes since the last response
}

type flying struct {
	id   uint64
	sent time.Time
	mark Mark
}

// NewLink returns an idle Link. First is the shortest time until a probe or a copy. For delay, see [Window].
func NewLink(first, delay time.Duration) *Link {
	return &Link{window: Window{Timer: Timer{First: first}, Delay: delay}, numbers: map[uint64]uint64{}, waiting: map[uint64]bool{}}
}

// probeBit marks the id of a probe. The other bits count the messages before the probe.
const probeBit = 1 << 63

// probesPerDoubling makes the backoff gentle. A probe costs little, and each pause delays the recovery from an outage.
const probesPerDoubling = 32

// IsProbe reports whether an id comes from [Link.Probe].
func IsProbe(id uint64) bool { return id&probeBit != 0 }

// InFlight reports whether a request may still be on the link, or its response on the way back.
func (l *Link) InFlight(id uint64) bool {
	_, ok := l.numbers[id]
	return ok
}

// Waits reports whether a request waits for room in the window.
func (l *Link) Waits(id uint64) bool {
	_, ok := l.waiting[id]
	return ok
}

// Transfer returns the time that the bytes in flight may need; see [Timer.Transfer].
func (l *Link) Transfer() time.Duration { return l.window.Transfer(l.window.InFlight()) }

// Offer reports whether the caller must send a request now. It must not while a copy is in flight, or while the window is full.
// In the second case, Due yields the id later.
func (l *Link) Offer(now time.Time, id uint64, bytes int) bool {
	if l.InFlight(id) {
		return false
	}
	if l.window.Room() <= 0 {
		l.enqueue(id, false)
		return false
	}
	l.Withdraw(id)
	if len(l.flight) == 0 {
		l.quiet = now
	}
	l.numbers[id] = l.count()
	l.flight = append(l.flight, flying{id, now, l.window.Sent(now, bytes)})
	return true
}

// count returns the number of messages that were ever sent.
func (l *Link) count() uint64 { return l.departed + uint64(len(l.flight)) }

func (l *Link) enqueue(id uint64, lost bool) {
	if l.Waits(id) {
		return
	}
	if len(l.queue) > 2*len(l.waiting) { // else the ids for a dead peer would pile up
		l.queue = slices.DeleteFunc(l.queue, func(id uint64) bool { return !l.Waits(id) })
	}
	l.waiting[id] = lost
	l.queue = append(l.queue, id)
}

// Withdraw ends the wait of a request. A request in flight still counts in the window, because it still occupies the link.
func (l *Link) Withdraw(id uint64) { delete(l.waiting, id) }

// Responded takes the response to a request or a probe. All earlier requests have then left the link. Those without a
// response are lost, unless the link or the peer reorders them.
func (l *Link) Responded(now time.Time, id uint64) {
	l.quiet = now
	l.probes = 0
	through := id &^ probeBit
	if !IsProbe(id) {
		number, ok := l.numbers[id]
		if !ok {
			return
		}
		through = number + 1
	}
	if through <= l.departed || through > l.count() {
		return
	}
	passed := l.flight[:through-l.departed]
	for i := range passed {
		f := &passed[i]
		delete(l.numbers, f.id)
		if f.id != id && now.Sub(f.sent) >= l.window.First {
			l.enqueue(f.id, true)
		}
	}
	l.window.Passed(now, passed[len(passed)-1].mark)
	l.departed = through
	if len(passed) == len(l.flight) {
		l.flight = l.flight[:0]
	} else {
		l.flight = l.flight[len(passed):]
	}
}

// Due yields the ids of the waiting and the lost requests, as long as the window has room. The second value marks a lost
// request. The caller offers each request that still lacks its response.
func (l *Link) Due() iter.Seq2[uint64, bool] {
	return func(yield func(uint64, bool) bool) {
		for len(l.queue) > 0 && l.window.Room() > 0 {
			id := l.queue[0]
			l.queue = l.queue[1:]
			lost, ok := l.waiting[id]
			if !ok {
				continue
			}
			l.Withdraw(id)
			if !yield(id, lost) {
				return
			}
		}
	}
}

// Probe reports whether the caller must send a probe now: a short request without effect, whose response carries the id.
// The peer must respond in the order of arrival, or else a slow request counts as lost.
//
// A probe is due after a silence, and when requests wait for room: the responses that would make room may take long.
func (l *Link) Probe(now time.Time) (id uint64, due bool) {
	switch {
	case len(l.flight) == 0:
		return 0, false
	case len(l.waiting) > 0 && l.probed <= l.departed:
	case now.Sub(l.quiet) >= l.window.Timeout(0, l.probes/probesPerDoubling):
		l.probes++
	default:
		return 0, false
	}
	l.quiet = now
	l.probed = l.count()
	return probeBit | l.probed, true
}

// ServesAsProbe reports whether the caller may send a copy of a request in the place of a due probe, if the request's response is
// short. That saves a round trip after a loss. The request must be the newest one, and not much longer than a probe.
func (l *Link) ServesAsProbe(id uint64, bytes int) bool {
	const longestProbe = 1 << 10
	return bytes <= longestProbe && len(l.flight) > 0 && l.flight[len(l.flight)-1].id == id
}
