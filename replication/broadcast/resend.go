package broadcast

import "time"

// Every node that has a message sends it again to the nodes that may lack it. Its origin begins. In case the origin is
// down, the next node in the order of ids follows, and so on. Silence looks like loss, so that the intervals between
// messages to a silent node grow. An acknowledgement shows that the node is back, and the node before it helps it on at
// once.

// lacks reports whether there may be something to send again to a node.
func (c *Core) lacks(node int) bool {
	for i := range c.ledgers {
		if l := &c.ledgers[i]; len(l.entries) > 0 && c.sends(i) || c.know[i][node] < l.shed {
			return true
		}
	}
	return false
}

// sends reports whether this node sends messages of an origin again.
func (c *Core) sends(origin int) bool {
	return origin == c.self || c.cfg.Order != BestEffort
}

// rank is how many nodes stand before this one in sending again what another node began: 0 for its own.
func (c *Core) rank(of int) int { return (c.self - of + len(c.peers)) % len(c.peers) }

// resend sends again the messages that are due.
func (c *Core) resend() {
	for node := range c.peer {
		p := &c.peer[node]
		if node == c.self || p.at.IsZero() || c.now.Before(p.at) {
			continue
		}
		p.at = time.Time{}
		sent, next := c.resendTo(node, c.cfg.Resend)
		switch {
		case sent:
			p.at = c.now.Add(p.wait)
			p.wait = min(2*p.wait, maxWait*c.cfg.Resend)
		case !next.IsZero():
			p.at = next
		}
	}
}

// resendTo sends a node a part of the messages that it lacks. This node's own messages are due at the given age. If no message is
// due yet, resendTo returns when the next one is.
func (c *Core) resendTo(node int, age time.Duration) (sent bool, next time.Time) {
	var batches, size int
	var body []byte
	silence := int(c.peer[node].wait / c.cfg.Resend)
	limit := c.payload.Batch(maxChunk / (silence * silence)) // ever less to a node that never answers
	for i := range c.ledgers {
		l := &c.ledgers[i]
		if !c.sends(i) || node == i && c.cfg.Order == BestEffort {
			continue
		}
		var numbers []uint64
		for n := max(l.base, c.know[i][node]) + 1; n <= l.last() && size < limit; n++ {
			e := l.peek(n)
			if !e.held || e.have&(1<<node) != 0 || e.have&(1<<c.self) == 0 {
				continue
			}
			due := e.born.Add(age + c.cfg.Resend*time.Duration(2*c.rank(i)))
			if c.now.Before(due) {
				if next.IsZero() || due.Before(next) {
					next = due
				}
				continue
			}
			if size += e.size(); size > limit && size > e.size() {
				break
			}
			numbers = append(numbers, n)
		}
		if len(numbers) > 0 || c.know[i][node] < l.shed {
			body = c.appendBatch(body, c.low(i), i, numbers)
			batches++
			c.metrics.Resent += uint64(len(numbers))
		}
	}
	if batches == 0 {
		return false, next
	}
	c.out.Send(c.peers[node], append(append(c.head(kindData, len(body)+2), byte(batches)), body...))
	return true, next
}

// helpOn sends the next part to a node that has taken something and lacks more. The node before it does so at once. The
// other nodes follow a little later each, in case that node is down.
func (c *Core) helpOn(node int) {
	p := &c.peer[node]
	if p.wait > c.cfg.Resend { // it was sent something again
		if at := c.now.Add(c.cfg.Resend * time.Duration((node-c.self-1+len(c.peers))%len(c.peers))); at.Before(p.at) {
			p.at = at
		}
		p.wait = c.cfg.Resend
	}
	// Total: the node must also know enough rounds that it will not soon lack a dropped one.
	if a := &c.agree; c.behind&(1<<node) == 0 || p.decided < a.base+uint64(len(a.cuts)/2) {
		return
	}
	for i := range c.ledgers {
		if c.know[i][node] < c.ledgers[i].shed {
			return
		}
	}
	c.behind &^= 1 << node
}
