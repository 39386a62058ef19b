package resource

import (
	"sync"
	"time"

	"github.com/coterie-go/coterie/txn"
)

const (
	maxWait  = time.Millisecond // bounds the wait of a Prepare
	lateVote = 2 * maxWait      // a Prepare that takes longer, with its wait, shows a slow resource
	memory   = 2048             // for how many Prepares an observation of the resource applies

	// refusalMemory replaces memory for the vote No. It is longer, because at its end each client can meet its own lock again.
	refusalMemory = 16 * memory
)

// order holds a Prepare back until the earlier decisions, Commit and Abort, have ended.
//
// Run returns before the participants have committed. Suppose that the client's next transaction needs the same key. If its
// Prepare overtook that Commit, a resource that does not wait for locks would vote No on every second transaction.
//
// Most Prepares under load would wait for unrelated transactions, so they do not always wait; see worthWaiting.
type order struct {
	start func(Call) // makes a call in the background

	mu       sync.Mutex // guards the fields below, and the groups
	groups   []*group   // oldest first; each group but the last one holds a Prepare
	held     int        // the Prepares in all groups
	prepares uint64     // all Prepares so far

	// Each of these observations applies through the Prepare with this number.
	slowThrough    uint64 // a wait has timed out, or a call was slow
	costlyThrough  uint64 // the held Prepares together have waited for about maxWait
	refusedThrough uint64 // the resource has voted No
}

// group is a run of decisions, and the Prepares that follow them.
type group struct {
	running  int // the decisions that have not ended
	prepares []Call
	timer    *time.Timer // ends the wait of the first Prepare
}

// worthWaiting reports whether the newest Prepare should wait. The caller holds mu.
func (o *order) worthWaiting() bool {
	switch {
	case o.prepares <= o.slowThrough:
		return false // the calls of a slow resource overlap freely
	case o.prepares <= o.refusedThrough:
		return true // an abort costs more than the wait
	default:
		return o.prepares > o.costlyThrough // otherwise a fast resource would have a lower rate than a slow one
	}
}

// prepare starts a Prepare, within maxWait.
func (o *order) prepare(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.prepares++
	if len(o.groups) == 0 || !o.worthWaiting() {
		o.start(call)
		return
	}
	g := o.groups[len(o.groups)-1]
	if len(g.prepares) == 0 {
		g.timer = time.AfterFunc(maxWait, func() { o.timeOut(g) })
	}
	g.prepares = append(g.prepares, call)
	o.held++
}

// voted notes the result of a Prepare.
func (o *order) voted(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if call.Vote == txn.No {
		o.refusedThrough = o.prepares + refusalMemory
	}
	o.noteIfSlow(call, lateVote)
}

// noteIfSlow ends the waits for a while if a finished call has exceeded the limit. The caller holds mu.
// It does not prolong that while, so that a resource with rare slow calls returns to order.
func (o *order) noteIfSlow(call Call, limit time.Duration) {
	if o.prepares > o.slowThrough && time.Since(call.asked) > limit {
		o.slowThrough = o.prepares + memory
	}
}

// decide starts a decision. Call decided at its end.
func (o *order) decide(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if n := len(o.groups); n == 0 || len(o.groups[n-1].prepares) > 0 {
		o.groups = append(o.groups, new(group))
	}
	call.group = o.groups[len(o.groups)-1]
	call.group.running++
	o.start(call)
}

// decided notes the end of a decision.
func (o *order) decided(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.noteIfSlow(call, maxWait)
	call.group.running--
	for len(o.groups) > 0 && o.groups[0].running == 0 {
		o.releaseOldest()
	}
}

// timeOut ends all waits, and forgets the running decisions. One blocked decision would otherwise delay all later Prepares.
func (o *order) timeOut(g *group) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(g.prepares) == 0 {
		return // released meanwhile
	}
	o.slowThrough = o.prepares + memory
	for len(o.groups) > 0 {
		o.releaseOldest()
	}
}

// releaseOldest removes the oldest group, and starts its Prepares. The caller holds mu.
func (o *order) releaseOldest() {
	g := o.groups[0]
	o.groups[0] = nil
	o.groups = o.groups[1:]
	if len(g.prepares) == 0 {
		return
	}
	g.timer.Stop()
	if time.Since(g.prepares[0].asked)*time.Duration(o.held) >= maxWait {
		o.costlyThrough = o.prepares + memory
	}
	for _, call := range g.prepares {
		o.start(call)
	}
	o.held -= len(g.prepares)
	g.prepares = nil
}
