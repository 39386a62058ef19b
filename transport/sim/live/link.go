package live

import (
	"bytes"
	"cmp"
	"container/heap"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	maxDelayedBytes = 32 << 20
	messageOverhead = 64 // bounds the number of empty messages
)

// link is one end of one direction between two nodes. It has a goroutine while it holds messages.
// Meanwhile all its messages pass through that goroutine, because a handler must get the payloads of a peer one at a time.
type link struct {
	owner    *faultyTransport
	from, to coterie.NodeID
	incoming bool
	wake     chan struct{} // has capacity 1; signals that the queue has changed
	drained  sync.WaitGroup

	mu       sync.Mutex
	queue    delayQueue
	bytes    int
	sequence uint64
	cause    *fault // delayed the newest message; nil if the message only waits for its turn
	epoch    uint64 // counts the changes of cause; messages of an earlier epoch leave first, and at once
	draining bool
}

// take reports whether the link has lost or queued the message. A nil link, to a node outside the cluster, takes nothing.
func (l *link) take(payload []byte) bool {
	if l == nil {
		return false
	}
	faults := l.owner.faults
	l.mu.Lock()
	defer l.mu.Unlock()
	switch cut, shaping := faults.state.Load().onLink(l); {
	case cut:
		faults.lost.Add(1)
	case shaping != nil:
		delays := shaping.delays(l.from, l.to, len(payload))
		if len(delays) == 0 {
			faults.lost.Add(1)
			break
		}
		faults.delayed.Add(1)
		faults.duplicated.Add(uint64(len(delays) - 1))
		for _, delay := range delays {
			l.pushLocked(time.Now().Add(delay), payload, shaping)
		}
	case l.draining:
		l.pushLocked(time.Now(), payload, nil)
	default:
		return false
	}
	return true
}

func (l *link) pushLocked(due time.Time, payload []byte, cause *fault) {
	if l.bytes+len(payload)+messageOverhead > maxDelayedBytes || l.owner.closed.Load() {
		l.owner.faults.lost.Add(1)
		return
	}
	l.bytes += len(payload) + messageOverhead
	if cause != l.cause {
		l.cause = cause
		l.epoch++
	}
	l.sequence++
	// The copy keeps the bound true: a small payload may be part of a large buffer.
	heap.Push(&l.queue, delayed{epoch: l.epoch, due: due, sequence: l.sequence, payload: bytes.Clone(payload)})
	l.signal()
	if !l.draining {
		l.draining = true
		l.owner.draining.Add(1)
		l.drained.Go(l.drain)
	}
}

func (l *link) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *link) drain() {
	faults := l.owner.faults
	for {
		l.mu.Lock()
		if len(l.queue) == 0 {
			l.queue, l.draining = nil, false
			l.owner.draining.Add(-1)
			l.mu.Unlock()
			return
		}
		state, next := faults.state.Load(), l.queue[0]
		cut, shaping := state.onLink(l)
		if wait := time.Until(next.due); wait > 0 && shaping != nil && shaping == l.cause && next.epoch == l.epoch {
			l.mu.Unlock()
			select {
			case <-time.After(wait):
			case <-l.wake:
			case <-state.replaced:
			}
			continue
		}
		heap.Pop(&l.queue)
		l.bytes -= len(next.payload) + messageOverhead
		l.mu.Unlock()
		if cut || !l.deliver(next.payload) {
			faults.lost.Add(1)
		}
	}
}

func (l *link) deliver(payload []byte) bool {
	if l.incoming {
		return l.owner.handler.Deliver(l.from, payload)
	}
	return l.owner.below.Send(l.to, payload) == nil
}

func (l *link) close() {
	l.mu.Lock()
	l.owner.faults.lost.Add(uint64(len(l.queue)))
	l.queue = nil
	l.mu.Unlock()
	l.signal()
	l.drained.Wait()
}

type delayed struct {
	epoch    uint64
	due      time.Time
	sequence uint64
	payload  []byte
}

// delayQueue is a heap with the next message first.
type delayQueue []delayed

func (q *delayQueue) Len() int      { return len(*q) }
func (q *delayQueue) Swap(i, j int) { (*q)[i], (*q)[j] = (*q)[j], (*q)[i] }
func (q *delayQueue) Push(v any)    { *q = append(*q, v.(delayed)) }

func (q *delayQueue) Less(i, j int) bool {
	a, b := &(*q)[i], &(*q)[j]
	return cmp.Or(cmp.Compare(a.epoch, b.epoch), a.due.Compare(b.due), cmp.Compare(a.sequence, b.sequence)) < 0
}

// Pop returns nothing, because drain has read the message already.
func (q *delayQueue) Pop() any {
	last := len(*q) - 1
	(*q)[last] = delayed{}
	*q = (*q)[:last]
	return nil
}
