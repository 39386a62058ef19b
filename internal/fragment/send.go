package fragment

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	window        = 16        // fragments in flight
	leastFragment = 64        // bytes of data
	maxFragment   = 256 << 10 // bytes of data
	queueBytes    = 8 << 20   // a queue of this size takes no more payloads

	// A protocol repeats a payload whose response is late. On a slow link the copies would delay all later payloads.
	maxQueueTime = 2 * time.Second
	firstTimeout = 250 * time.Millisecond // until a fragment is repeated, before a round trip is measured
	leastTimeout = 10 * time.Millisecond
	timeout      = 5 * time.Second // a stream without progress or payloads ends after this time
)

var errSilent = fmt.Errorf("payload %w, and the peer acknowledges no fragments: it is down, or cannot be reached", coterie.ErrTooLarge)

// sender is the goroutine that sends the stream to one peer.
type sender struct {
	t         *Transport
	to        coterie.NodeID
	work      chan struct{} // holds a token after the queue has grown
	responses chan message

	// Transport.mu guards these fields.
	queue   []waiting
	queued  int     // bytes
	current waiting // the last payload that has left the queue, until it has arrived

	stream   uint64
	done     uint64   // the number of flight[0]
	flight   []flying // at most window
	begun    [][]byte // the payloads that have left the queue, and have not arrived
	unsent   [][]byte // their parts that are in no fragment yet
	size     int      // bytes of data in a fragment
	timeout  time.Duration
	progress time.Time
}

type waiting struct {
	payload []byte
	since   time.Time
}

type flying struct {
	message
	sent     time.Time
	arrived  bool
	repeated bool
}

// enqueue drops the payload if the queue is full.
func (t *Transport) enqueue(to coterie.NodeID, payload []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	stop := t.stop
	if stop == nil {
		return // no acknowledgement could arrive
	}
	s := t.senders[to]
	if s == nil {
		s = &sender{
			t: t, to: to, work: make(chan struct{}, 1), responses: make(chan message, 4*window),
			stream: rand.Uint64(), size: min(len(payload), maxFragment), timeout: firstTimeout, progress: time.Now(),
		}
		if t.senders == nil {
			t.senders = map[coterie.NodeID]*sender{}
		}
		t.senders[to] = s
		t.running.Go(func() { s.run(stop) })
	}
	if s.queued < queueBytes && !s.repeats(payload) {
		s.queue = append(s.queue, waiting{payload, time.Now()})
		s.queued += len(payload)
	}
	select {
	case s.work <- struct{}{}:
	default:
	}
}

// repeats reports whether a payload seems to be a copy of a slow payload. A copy may have a newer head. The caller holds Transport.mu.
func (s *sender) repeats(payload []byte) bool {
	slow := time.Since(s.current.since) > firstTimeout/4 && len(s.current.payload) > window*leastFragment
	return slow && len(s.current.payload) < len(payload)+leastFragment && bytes.HasSuffix(s.current.payload, payload[leastFragment:])
}

func (t *Transport) answered(from coterie.NodeID, m message) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.senders[from]; s != nil {
		select {
		case s.responses <- m:
		default:
		}
	}
}

func (s *sender) run(stop <-chan struct{}) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		s.fill()
		due := s.progress.Add(timeout)
		if len(s.flight) > 0 {
			due = s.flight[0].sent.Add(s.timeout)
		}
		timer.Reset(time.Until(due))
		select {
		case <-stop:
			return
		case <-s.work:
		case m := <-s.responses:
			s.take(m)
		case <-timer.C:
			if time.Since(s.progress) >= timeout && s.end() {
				return
			}
			s.repeat()
		}
	}
}

// end removes the sender, unless it was idle and has just got a payload.
func (s *sender) end() bool {
	stalled := len(s.flight) > 0
	if stalled && s.t.Stalled != nil {
		s.t.Stalled(s.to, errSilent)
	}
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	if !stalled && len(s.queue) > 0 {
		return false
	}
	delete(s.t.senders, s.to)
	return true
}

// dequeue begins the next payload, if there is one.
func (s *sender) dequeue() bool {
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	for len(s.queue) > 0 {
		w := s.queue[0]
		s.queue[0] = waiting{}
		s.queue = s.queue[1:]
		s.queued -= len(w.payload)
		if time.Since(w.since) > maxQueueTime {
			continue
		}
		if len(s.begun) == 0 {
			s.progress = time.Now()
		}
		s.current = waiting{w.payload, time.Now()}
		s.begun = append(s.begun, w.payload)
		s.unsent = append(s.unsent, w.payload)
		return true
	}
	if len(s.begun) == 0 {
		s.current = waiting{}
	}
	return false
}

// fill sends new fragments until the window is full. It shortens them until the transport takes them.
func (s *sender) fill() {
	for len(s.flight) < window && (len(s.unsent) > 0 || s.dequeue()) {
		rest := s.unsent[0]
		n := min(len(rest), s.size)
		f := flying{message: message{kind: kindMore, stream: s.stream, number: s.done + uint64(len(s.flight)), data: rest[:n]}}
		if n == len(rest) {
			f.kind = kindLast
		}
		if !s.send(&f) {
			continue
		}
		s.flight = append(s.flight, f)
		s.unsent[0] = rest[n:]
		if f.kind == kindLast {
			s.unsent = slices.Delete(s.unsent, 0, 1)
		}
	}
}

// send reports false if the fragment was too long, and later ones are shorter. Any other error counts as a loss.
func (s *sender) send(f *flying) (fits bool) {
	f.done, f.sent = s.done, time.Now()
	err := s.t.Transport.Send(s.to, f.encode())
	if errors.Is(err, coterie.ErrTooLarge) && len(f.data) > leastFragment {
		s.size = len(f.data) * 3 / 4
		return false
	}
	return true
}

// repeat sends the unacknowledged fragments again. The first one always goes, because its response names all that have arrived.
func (s *sender) repeat() {
	s.timeout = min(2*s.timeout, timeout/4)
	for i := range s.flight {
		f := &s.flight[i]
		f.repeated = true
		if (i == 0 || !f.arrived) && !s.send(f) {
			s.restart()
			return
		}
	}
}

// restart sends the payloads that have not arrived in a new stream.
func (s *sender) restart() {
	s.stream, s.done, s.flight = rand.Uint64(), 0, nil
	s.unsent = slices.Clone(s.begun)
}

func (s *sender) take(m message) {
	if m.stream != s.stream {
		return
	}
	if m.kind == kindReset {
		s.restart()
		return
	}
	if i := m.number - s.done; i < uint64(len(s.flight)) && !s.flight[i].arrived {
		f := &s.flight[i]
		f.arrived = true
		if !f.repeated { // otherwise the response may belong to an earlier copy
			s.timeout = max(3*time.Since(f.sent), leastTimeout)
		}
	}
	for ; s.done < m.done && len(s.flight) > 0; s.done++ {
		if s.flight[0].kind == kindLast {
			s.begun = slices.Delete(s.begun, 0, 1)
		}
		s.flight = slices.Delete(s.flight, 0, 1)
		s.progress = time.Now()
	}
}
