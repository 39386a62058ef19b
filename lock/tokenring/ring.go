package tokenring

import "github.com/coterie-go/coterie/lock"

// settle ends a batch for a name. It moves the token on if a peer ahead wants it. Otherwise the token serves this node,
// or rests. If this node wants the token and does not have it, settle asks for it. Other peers come before a node that
// has just left, but not before a node that has just received the token.
func (c *Core) settle(r *ring) {
	turn := r.turn && r.wanted
	r.turn = false
	switch {
	case r.held:
	case r.here && r.token.seq >= maxSeq-1:
		r.here = false // its numbers are used up: it will be regenerated
	case r.here && r.ahead > 0 && !turn:
		c.pass(r)
	case r.here && r.wanted:
		c.enter(r)
	case !r.here && (r.wanted || r.ahead > 0) && !r.asked && r.promised > 0:
		c.ask(r)
	}
}

// enter makes this node the holder. It runs at the end of a batch, so that a holding cannot end before the application
// learns of it.
func (c *Core) enter(r *ring) {
	r.token.seq++
	r.wanted, r.held, r.asked, r.search = false, true, false, search{}
	delete(c.waiting, r.name)
	c.out.Emit(lock.Entered{Name: r.name, Token: r.token.fence()})
}

// pass gives the token to the successor. The message says how far the token must go: to the farthest peer that is known
// to want it, or once around if this node wants it again.
func (c *Core) pass(r *ring) {
	next := c.neighbour(1)
	hops := r.ahead - 1
	r.ahead = 0
	if next == c.rank {
		c.settle(r) // no other peer is ahead now
		return
	}
	if r.wanted {
		hops = len(c.peers) - 1
	}
	r.here, r.asked = false, r.wanted
	r.token.seq++
	c.send(next, r, message{kind: kindToken, token: r.token, to: c.known[next], hops: hops})
}

// ask sends a want against the ring.
func (c *Core) ask(r *ring) {
	back := c.neighbour(-1)
	if back == c.rank {
		return
	}
	hops := 1 + r.ahead
	r.asked = true
	c.send(back, r, message{kind: kindWant, hops: min(hops, len(c.peers)-1)})
}

// neighbour is the nearest peer in a direction that is not dead; this node if there is none.
func (c *Core) neighbour(step int) int {
	n := len(c.peers)
	for i := (c.rank + step + n) % n; i != c.rank; i = (i + step + n) % n {
		if !c.dead[i] {
			return i
		}
	}
	return c.rank
}

// onToken takes the token, unless it is a repetition, of an earlier epoch, or for an earlier incarnation of this node.
func (c *Core) onToken(sender int, r *ring, m message) {
	switch {
	case m.to != c.incarnation:
		c.send(sender, r, r.status(0)) // so that the next one is for this incarnation
		return
	case m.token.epoch < r.promised, !r.token.less(m.token):
		return
	}
	c.overtaken(r, m.token.epoch)
	if m.token.epoch > r.promised {
		c.promise(r, m.token.epoch)
	}
	r.here, r.turn, r.token, r.asked = true, true, m.token, false
	r.ahead = max(r.ahead, m.hops)
	c.touch(r)
}

// overtaken ends a holding if there is a token of a later epoch: this node was taken for dead.
func (c *Core) overtaken(r *ring, epoch uint64) {
	if !r.here || epoch <= r.token.epoch {
		return
	}
	r.here = false
	if r.held {
		r.held, r.yield = false, 0
		c.out.Emit(lock.Forfeited{Name: r.name})
	}
}

// onWant records that a peer ahead wants the token, and asks for the token in turn.
func (c *Core) onWant(r *ring, m message) {
	r.ahead = max(r.ahead, m.hops)
	c.touch(r)
}
