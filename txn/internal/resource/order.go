package resource

import (
	"sync"
	"time"
)

const (
	maxWait        = time.Millisecond // bounds the wait of a Prepare, and the sum of the waits that may repeat
	unheldPrepares = 4096             // how many Prepares start at once after a costly wait
)

// order holds a Prepare back until the running decisions, Commit and Abort, have ended. It does so only while that costs little.
//
// Run returns before the participants have committed. Suppose that the client's next transaction needs the same key. If its
// Prepare overtook that Commit, a resource that does not wait for locks would vote No on every second transaction.
//
// With many clients or a slow decision, most Prepares would wait for unrelated transactions. A faster resource could then
// have a lower rate than a resource that is too slow to wait for.
type order struct {
	start func(Call) // makes a call in the background

	mu        sync.Mutex // guards the fields below
	epoch     uint64     // counts the waits that have timed out
	decisions int        // the decisions of this epoch that have not ended
	held      []Call
	since     time.Time   // when the first of the held Prepares came
	timer     *time.Timer // ends their wait
	unheld    int         // how many of the next Prepares start at once
}

// add starts a call, within maxWait. Call decided at the end of each decision.
func (o *order) add(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case call.Method != Prepare:
		o.decisions++
		call.epoch = o.epoch
	case o.unheld > 0:
		o.unheld--
	case o.decisions > 0:
		o.hold(call)
		return
	}
	o.start(call)
}

// hold makes a Prepare wait. The caller holds mu.
func (o *order) hold(call Call) {
	if len(o.held) == 0 {
		o.since = time.Now()
		o.timer = time.AfterFunc(maxWait, o.timeOut)
	}
	o.held = append(o.held, call)
}

// timeOut ends a wait, and forgets the running decisions. One blocked decision would otherwise make each later wait time out.
func (o *order) timeOut() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.epoch++
	o.decisions = 0
	o.release()
}

// decided notes the end of a decision.
func (o *order) decided(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if call.epoch != o.epoch {
		return
	}
	o.decisions--
	if o.decisions == 0 {
		o.release()
	}
}

// release starts the held Prepares. The caller holds mu.
func (o *order) release() {
	if len(o.held) == 0 {
		return
	}
	o.timer.Stop()
	if time.Since(o.since)*time.Duration(len(o.held)) >= maxWait {
		o.unheld = unheldPrepares
	}
	for _, call := range o.held {
		o.start(call)
	}
	o.held = nil
}
