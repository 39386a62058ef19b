package centralized

import (
	"slices"
	"time"
)

// A coordinator does not answer a request that must wait. So silence can mean a holder, a slow link, or a failover. To
// tell these apart, TryAcquire sends a question: a Request with the epoch 0 and the number 0.
//
//   - A coordinator answers with a Holding if the request of the node waits behind a holder.
//   - A coordinator of release 1 or 2 takes the question for the request of a node without a promise, and repeats its
//     claim. That shows only that it is reachable. The name counts as held after several claims without a grant.

// claimsForHeld is the number of repeated claims after which a name counts as held.
const claimsForHeld = 3

// question reports whether the request for a name is known to wait for other holders. If not, it asks the coordinator.
func (c *Core) question(now time.Time, name string) (held bool) {
	r := c.names[name]
	switch {
	case r == nil:
		return slices.Contains(c.queued, name)
	case r.held() || c.promised == 0:
		return false
	case r.behind || r.claims >= claimsForHeld:
		return true
	}
	// For a while after a promise, claims are reminders that were in flight, not responses.
	r.questioned = now.Sub(c.promisedAt) >= backoff*c.cfg.Resend
	to := c.owner(c.promised)
	c.send(to, c.asking(r), &c.stats.Repeats) // the request or its grant may be lost
	c.send(to, message{kind: kindRequest, name: name}, &c.stats.Others)
	return false
}

// onQuestion tells a node that its request waits behind a holder.
func (c *Core) onQuestion(from int, name string) {
	e := c.desk.waited[name]
	if e == nil {
		return
	}
	for _, w := range e.queue {
		if w.place == from {
			c.send(from, message{kind: kindHolding, epoch: c.desk.epoch, name: name, number: w.number}, &c.stats.Others)
		}
	}
}

// onBehind takes the response to a question.
func (c *Core) onBehind(from int, m message) {
	if r := c.names[m.name]; r != nil && r.number == m.number && m.epoch == c.promised && from == c.owner(m.epoch) {
		r.behind = true
	}
}

// onRepeatedClaim counts a claim as the response of a released coordinator to the open questions.
func (c *Core) onRepeatedClaim() {
	for _, r := range c.names {
		if r.questioned {
			r.questioned = false
			r.claims++
		}
	}
}
