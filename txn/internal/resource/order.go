package resource

import (
	"sync"
	"time"
)

// maxHold bounds the time of a decision plus the wait for it. A Prepare waits for a whole decision of up to half this time.
const maxHold = 2 * time.Millisecond

// order lets a Prepare wait briefly for the decisions, Commit and Abort, that were asked for before it. A decision never waits.
//
// Run returns before the participants have committed. Suppose that the client's next transaction needs the same key. If its
// Prepare overtook that Commit, a resource that does not wait for locks would vote No on every second transaction.
//
// The wait shrinks as the resource gets slower, and does not end at a threshold. Otherwise a resource just below the threshold
// would have half the rate of a slower resource.
type order struct {
	start func(Call) // makes a call in the background

	mu          sync.Mutex    // guards the fields below, and the groups
	first, last *group        // a list, oldest first; each group but the last one has a Prepare
	took        time.Duration // the time of the decision that has ended last
	timer       *time.Timer   // fires at first.due; nil until a Prepare has waited
}

// group is a run of decisions, and the Prepares that follow them.
type group struct {
	running  int // the decisions that have not ended
	prepares []Call
	due      time.Time // when the Prepares start at the latest
	next     *group
}

// decide starts a decision. Call decided at its end.
func (o *order) decide(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.last == nil:
		o.last = new(group)
		o.first = o.last
	case len(o.last.prepares) > 0:
		o.last.next = new(group)
		o.last = o.last.next
	}
	o.last.running++
	call.group = o.last
	o.start(call)
}

// decided notes the end of a decision.
func (o *order) decided(call Call, began time.Time) {
	took := time.Since(began)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.took = took
	call.group.running--
	if call.group.running == 0 {
		o.release()
	}
}

// prepare starts a Prepare, within maxHold.
func (o *order) prepare(call Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.last == nil {
		o.start(call)
		return
	}
	o.last.prepares = append(o.last.prepares, call)
	if len(o.last.prepares) == 1 {
		o.last.due = time.Now().Add(maxHold - o.took)
		o.release()
	}
}

// release starts the Prepares whose wait is over. The caller holds mu.
func (o *order) release() {
	for o.first != nil {
		g := o.first
		if g.running > 0 {
			if len(g.prepares) == 0 {
				return
			}
			if left := time.Until(g.due); left > 0 {
				o.releaseAfter(left)
				return
			}
		}
		for _, call := range g.prepares {
			o.start(call)
		}
		o.first = g.next
		// A blocked decision keeps its group, which must not keep all later groups in memory.
		g.prepares, g.next = nil, nil
	}
	o.last = nil
}

func (o *order) releaseAfter(d time.Duration) {
	if o.timer != nil {
		o.timer.Reset(d)
		return
	}
	o.timer = time.AfterFunc(d, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.release()
	})
}
