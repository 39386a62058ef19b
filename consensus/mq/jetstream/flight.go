package jetstream

import (
	"bytes"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie/internal/deadline"
)

// exclusive is the weight of pending.turn that excludes all other responses.
const exclusive = 1 << 30

// pending is a delivery in flight.
type pending struct {
	fetched
	queue   queue // at the time of Take
	history history
	// turn lets extensions overlap each other, but no other response. A late extension would replace the backoff of a Retry.
	turn *semaphore.Weighted

	// The lock of the flights guards the following fields.
	since   time.Time // the start of the current AckWait
	ackWait time.Duration
	timer   *time.Timer // frees the memory of an abandoned delivery
}

type sequence struct {
	queue  string
	number uint64
}

// flights holds the deliveries that one Broker has handed out. The server would accept a response to a delivery that has ended.
type flights struct {
	mu         sync.Mutex // guards the following fields
	byToken    map[sequence]*pending
	byPosition map[sequence]*pending
}

func newFlights() *flights {
	return &flights{byToken: map[sequence]*pending{}, byPosition: map[sequence]*pending{}}
}

// add ends the earlier delivery of the message. It reports false if a later delivery is in flight.
func (f *flights) add(q queue, m *fetched, h history) bool {
	p := &pending{fetched: *m, queue: q, history: h, turn: semaphore.NewWeighted(exclusive), since: m.received, ackWait: m.AckWait}
	p.Body, p.Attributes = bytes.Clone(m.Body), maps.Clone(m.Attributes) // for a dead letter; the caller may change its copy
	f.mu.Lock()
	defer f.mu.Unlock()
	if other := f.byPosition[sequence{p.Queue, p.position}]; other != nil {
		if other.Attempt > p.Attempt && other.queue.consumer.Created.Equal(q.consumer.Created) {
			return false
		}
		f.endLocked(other)
	}
	f.byToken[sequence{p.Queue, p.Token}], f.byPosition[sequence{p.Queue, p.position}] = p, p
	p.timer = time.AfterFunc(p.ackWait, func() { f.end(p) })
	return true
}

func (f *flights) find(queue string, token uint64) *pending {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byToken[sequence{queue, token}]
}

// holds reports whether a delivery is still in flight. The server applies a shorter AckWait at once, so both times count.
func (f *flights) holds(p *pending, ackWait time.Duration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byToken[sequence{p.Queue, p.Token}] == p && !deadline.Passed(time.Now(), p.since.Add(min(p.ackWait, ackWait)))
}

// extend notes an extension, and reports whether the delivery has lasted until now.
func (f *flights) extend(p *pending, sent time.Time, ackWait time.Duration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byToken[sequence{p.Queue, p.Token}] != p {
		return false
	}
	if sent.After(p.since) {
		p.since, p.ackWait = sent, ackWait
		p.timer.Reset(ackWait)
	}
	return true
}

// end ends a delivery, unless it has ended already.
func (f *flights) end(p *pending) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.endLocked(p)
}

// endAll ends the deliveries of a queue.
func (f *flights) endAll(queue string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.byToken {
		if p.Queue == queue {
			f.endLocked(p)
		}
	}
}

func (f *flights) endLocked(p *pending) {
	if f.byToken[sequence{p.Queue, p.Token}] == p {
		p.timer.Stop()
		delete(f.byToken, sequence{p.Queue, p.Token})
		delete(f.byPosition, sequence{p.Queue, p.position})
	}
}
