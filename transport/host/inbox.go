package host

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
)

// task is a function of a caller that needs the core.
type task interface {
	run(now time.Time, core coterie.Core)
}

// item is a message, a call whose caller waits, or a posted function.
type item struct {
	from    coterie.NodeID
	payload []byte
	call    *call
	post    task
}

// call is a Do in progress.
type call struct {
	task  task
	state atomic.Int32
	done  chan struct{} // closed when the task has returned, or never will be called
}

const (
	callWaiting int32 = iota
	callGivenUp       // its ctx was done first
	callStarted
	callRan
)

// inbox holds the items that wait for the host's goroutine, within the bounds of Config.
type inbox struct {
	host   *loop
	signal chan struct{} // one token: an item has come during a sleep, the timer has fired, or Close was called
	places chan struct{} // one token for each Do in progress
	checks sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	items    []item
	waiting  load // the messages in items
	checking load // the messages with senders
	sleeping bool
	ended    bool
	senders  map[coterie.NodeID]*sender // those with messages that wait for Check
	sharing  bool                       // shares is right: from when half of the inbox is full until a quarter is
	shares   map[coterie.NodeID]load    // the waiting messages of each peer, in the inbox and for Check
}

// load is a number of messages and the bytes of their payloads.
type load struct{ count, bytes int }

func (l *load) add(payload []byte)  { l.count++; l.bytes += len(payload) }
func (l *load) drop(payload []byte) { l.count--; l.bytes -= len(payload) }

func sum(a, b load) load { return load{a.count + b.count, a.bytes + b.bytes} }

// sender is the queue of one peer's messages that wait for Check; its goroutine runs while there are any.
type sender struct {
	queue   [][]byte
	waiting load // in the queue, and those taken from it that are not checked yet
}

func newInbox(l *loop) *inbox {
	in := &inbox{host: l, signal: make(chan struct{}, 1), places: make(chan struct{}, l.cfg.InboxCount)}
	if l.cfg.Check != nil {
		in.senders = make(map[coterie.NodeID]*sender)
	}
	return in
}

// put adds a call; false if the host has ended.
func (in *inbox) put(it item) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.ended {
		return false
	}
	in.items = append(in.items, it)
	in.wakeUp()
	return true
}

// wakeUp wakes the goroutine if it sleeps. The caller holds mu.
func (in *inbox) wakeUp() {
	if in.sleeping {
		in.sleeping = false
		in.notify()
	}
}

// notify ends the current or the next sleep of the goroutine.
func (in *inbox) notify() {
	select {
	case in.signal <- struct{}{}:
	default:
	}
}

// receive is the transport's handler.
func (in *inbox) receive(from coterie.NodeID, payload []byte) {
	in.mu.Lock()
	if ended := in.ended; ended || !in.admit(from, payload) {
		in.mu.Unlock()
		l := in.host
		total := l.metrics.dropped.Add(1)
		if !ended && l.warned.dropped.Due("") {
			l.cfg.Log.Warn("messages dropped, because they come faster than the node handles them and its inbox is full",
				"node", l.id, "from", from, "total", total)
		}
		return
	}
	if in.senders == nil {
		in.waiting.add(payload)
		in.items = append(in.items, item{from: from, payload: payload})
		in.wakeUp()
		in.mu.Unlock()
		return
	}
	in.checking.add(payload)
	s := in.senders[from]
	if s == nil {
		s = new(sender)
		in.senders[from] = s
		in.checks.Go(func() { in.check(from, s) })
	}
	s.queue = append(s.queue, payload)
	s.waiting.add(payload)
	in.mu.Unlock()
}

// admit reports whether there is a place for a message. The waiting messages of its sender may occupy at most as much
// space as is free then. A sender that floods the inbox therefore fills half, a second one half of the rest, and a
// sender of few messages finds a place. This is the dynamic threshold of Choudhury and Hahne (1998). Up to half full
// this holds for every sender, and nothing is counted. A message that is alone always finds a place. The caller holds
// mu.
func (in *inbox) admit(from coterie.NodeID, payload []byte) bool {
	all := sum(in.waiting, in.checking)
	maxCount, maxBytes := in.host.cfg.InboxCount, in.host.cfg.InboxBytes
	if all.count == 0 || all.count < maxCount/2 && all.bytes+len(payload) <= maxBytes/2 {
		if in.sharing {
			in.count(from, payload)
		}
		return true
	}
	if !in.sharing {
		in.share()
	}
	of := in.shares[from]
	if of.count >= maxCount-all.count || of.bytes+len(payload) > maxBytes-all.bytes {
		return false
	}
	in.count(from, payload)
	return true
}

// share begins to count by peer. The caller holds mu.
func (in *inbox) share() {
	in.sharing = true
	if in.shares == nil {
		in.shares = make(map[coterie.NodeID]load)
	}
	clear(in.shares)
	for i := range in.items {
		if it := &in.items[i]; it.call == nil && it.post == nil {
			in.count(it.from, it.payload)
		}
	}
	for from, s := range in.senders {
		in.shares[from] = sum(in.shares[from], s.waiting)
	}
}

// count adds a message to its sender's share. The caller holds mu.
func (in *inbox) count(from coterie.NodeID, payload []byte) {
	of := in.shares[from]
	of.add(payload)
	in.shares[from] = of
}

// discount takes a message off its sender's share. The caller holds mu.
func (in *inbox) discount(from coterie.NodeID, payload []byte) {
	of := in.shares[from]
	if of.drop(payload); of.count == 0 {
		delete(in.shares, from)
		return
	}
	in.shares[from] = of
}

// check runs Config.Check on the queued messages of a sender and passes the accepted ones on, until the queue is empty.
func (in *inbox) check(from coterie.NodeID, s *sender) {
	var queue [][]byte
	for {
		in.mu.Lock()
		if len(s.queue) == 0 || in.ended {
			delete(in.senders, from)
			in.mu.Unlock()
			return
		}
		queue, s.queue = s.queue, queue[:0]
		in.mu.Unlock()
		for i, payload := range queue {
			err := in.callCheck(from, payload)
			in.mu.Lock()
			in.checking.drop(payload)
			s.waiting.drop(payload)
			if err != nil && in.sharing {
				in.discount(from, payload)
			}
			if err == nil && !in.ended {
				in.waiting.add(payload)
				in.items = append(in.items, item{from: from, payload: payload})
				in.wakeUp()
			}
			in.mu.Unlock()
			if err != nil {
				in.reject(from, err)
			}
			queue[i] = nil
		}
	}
}

// reject reports a message that Config.Check has rejected.
func (in *inbox) reject(from coterie.NodeID, err error) {
	l := in.host
	l.metrics.rejected.Add(1)
	warned := &l.warned.rejected
	if _, panicked := errors.AsType[*PanicError](err); panicked {
		warned = &l.warned.panicked
	}
	if warned.Due(string(from)) {
		l.cfg.Log.Warn("message rejected", withStack(err, "node", l.id, "from", from, "err", err)...)
	}
}

// callCheck makes a panic of Check an error: it saw a stranger's bytes, and the core has not.
func (in *inbox) callCheck(from coterie.NodeID, payload []byte) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("check: %w", newPanicError(r, input{what: "a message", from: from, payload: payload}.String()))
		}
	}()
	return in.host.cfg.Check(from, payload)
}

// sleep reports whether there is nothing to do; from then on the next item gives a signal.
func (in *inbox) sleep() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.sleeping = len(in.items) == 0
	return in.sleeping
}

// take swaps the items for the slice of a batch that has been worked off.
func (in *inbox) take(worked []item) []item {
	const small = 4096 // the inbox does not keep a larger slice forever after a burst
	if cap(worked) > small && len(worked) < cap(worked)/8 {
		worked = nil
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.sleeping = false
	taken := in.items
	in.items = worked[:0]
	in.waiting = load{}
	if left := in.checking; left.count < in.host.cfg.InboxCount/4 && left.bytes < in.host.cfg.InboxBytes/4 {
		in.sharing = false
	}
	if in.sharing { // keep the counts: a new count of all messages that wait for Check would be slow, in each round
		for i := range taken {
			if it := &taken[i]; it.call == nil && it.post == nil {
				in.discount(it.from, it.payload)
			}
		}
	}
	return taken
}

// runCall runs a call unless its caller has given up.
func (in *inbox) runCall(now time.Time, c *call) {
	<-in.places
	if !c.state.CompareAndSwap(callWaiting, callStarted) {
		return
	}
	defer close(c.done)
	c.task.run(now, in.host.core)
	c.state.Store(callRan)
}

// end closes the inbox, and returns the remaining items.
func (in *inbox) end() []item {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ended = true
	return in.items
}

// abandon tells the callers that their calls will not run.
func abandon(items []item) {
	for i := range items {
		if c := items[i].call; c != nil && c.state.CompareAndSwap(callWaiting, callGivenUp) {
			close(c.done)
		}
	}
}
