package centralized

import "slices"

// A coordinator does not answer a request that must wait. So silence can mean a holder, a slow link, or a failover. To
// tell these apart, TryAcquire sends a question: a Request with the epoch 0 and the number 0. The coordinator
// answers with a Holding if the request of the node waits behind a holder.

// question reports whether the request for a name is known to wait for other holders. If not, it asks the coordinator.
func (c *Core) question(name string) (held bool) {
	r := c.names[name]
	switch {
	case r == nil:
		return slices.Contains(c.queued, name)
	case r.held() || c.promised == 0:
		return false
	case r.behind:
		return true
	}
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
