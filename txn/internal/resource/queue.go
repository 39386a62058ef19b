package resource

import (
	"sync"
	"sync/atomic"
	"time"
)

// calls runs the calls of a resource in the background. Calls that return at once share one goroutine, which costs less than
// one for each. If a call blocks, those behind it get goroutines of their own, and so do the next ones.
type calls struct {
	serve func(Call) // makes a call; it may block
	wg    sync.WaitGroup
	slow  atomic.Int64 // how many of the next calls get goroutines of their own

	mu     sync.Mutex // guards the fields below
	queue  []Call
	next   int    // place of the next call in the queue
	worker uint64 // number of the goroutine that works off the queue; 0 if there is none
	last   uint64 // number of the last one
	made   uint64 // calls from the queue
}

const (
	timeout   = time.Millisecond // how long one call may hold up the others
	slowCalls = 4096             // how many calls get goroutines of their own after a call has blocked
)

// add makes a call in the background.
func (c *calls) add(t Call) {
	if c.slow.Load() > 0 {
		c.slow.Add(-1)
		c.wg.Go(func() { c.serve(t) })
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, t)
	if c.worker == 0 {
		c.last++
		number := c.last
		c.worker = number
		c.wg.Go(func() { c.work(number) })
	}
}

// work makes the calls in the queue one after another, until there is none or another goroutine has taken over.
func (c *calls) work(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	watch := c.watch(number)
	defer watch.Stop()
	for c.worker == number {
		if c.next == len(c.queue) {
			c.worker, c.queue, c.next = 0, c.queue[:0], 0
			return
		}
		t := c.queue[c.next]
		c.queue[c.next] = Call{}
		c.next++
		c.mu.Unlock()
		c.serve(t)
		c.mu.Lock()
		c.made++
	}
}

// watch looks now and then whether a worker gets on. If it does not, the calls that wait behind the blocked one get
// goroutines of their own. The caller holds mu.
func (c *calls) watch(number uint64) (timer *time.Timer) {
	seen := c.made
	timer = time.AfterFunc(timeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch {
		case c.worker != number:
		case c.made != seen:
			seen = c.made
			timer.Reset(timeout)
		default:
			c.worker = 0
			c.slow.Store(slowCalls)
			for _, t := range c.queue[c.next:] {
				c.wg.Go(func() { c.serve(t) })
			}
			c.queue, c.next = nil, 0
		}
	})
	return timer
}

// results hands the results of calls to the core. Those that come while the host is busy go together.
type results struct {
	mu    sync.Mutex
	list  []Call
	spare []Call // the list that was taken last, reused for the next one
}

// add reports whether the host must be told that there are results.
func (r *results) add(t Call) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(r.list, t)
	return len(r.list) == 1
}

// take returns the results, valid until the next take.
func (r *results) take() []Call {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.list
	clear(r.spare)
	r.list, r.spare = r.spare[:0], list
	return list
}
