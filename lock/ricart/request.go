package ricart

import (
	"slices"
	"time"
)

// Request asks for a name, as the paper's process which invokes mutual exclusion does. While Config.MaxNames names are
// held or asked for, it is queued until one of them is released.
func (c *Core) Request(now time.Time, name string) {
	if c.names[name] != nil || slices.Contains(c.queued, name) {
		return
	}
	c.queued = append(c.queued, name)
	c.begin(now)
}

// begin asks all others for the queued names for which there is room.
func (c *Core) begin(now time.Time) {
	for len(c.queued) > 0 && len(c.names) < c.cfg.MaxNames && !c.exhausted() {
		name := c.queued[0]
		c.queued = slices.Delete(c.queued, 0, 1)
		c.advance(c.clock + 1)
		r := &request{
			name:     name,
			time:     c.clock,
			answered: make([]bool, len(c.peers)),
			missing:  len(c.peers) - 1,
			deferred: make([]uint64, len(c.peers)),
			wait:     c.cfg.Resend,
			repeatAt: now.Add(c.cfg.Resend),
		}
		c.names[name] = r
		if c.keep {
			c.useKept(r)
		}
		if r.missing == 0 {
			c.enter(r)
			continue
		}
		c.ask(r)
		c.wakeAt(r.repeatAt)
	}
}

// ask sends a request to all nodes that have not answered it, and returns their number.
func (c *Core) ask(r *request) (asked int) {
	payload := message{kind: kindRequest, name: r.name, time: r.time}.encode()
	if c.keep {
		payload = c.permission(r.name, 0)
	}
	for place, id := range c.peers {
		if place != c.self && !r.answered[place] {
			c.out.Send(id, payload)
			asked++
		}
	}
	return asked
}

// repeat sends a request again. It cannot distinguish a lost request, a lost reply, a node that was down and a deferred
// response. Therefore the intervals grow.
func (c *Core) repeat(now time.Time, r *request) {
	c.resent += uint64(c.ask(r))
	r.wait = min(2*r.wait, maxWait*c.cfg.Resend)
	r.repeatAt = now.Add(r.wait)
	c.wakeAt(r.repeatAt)
}

func (c *Core) enter(r *request) {
	if c.keep {
		c.advance(c.clock + 1)
		r.time = c.clock
	}
	r.held = true
	c.out.Enter(r.name, c.token(r))
}

// Release leaves a name, or withdraws the request for it. It sends all deferred responses.
func (c *Core) Release(now time.Time, name string) {
	if i := slices.Index(c.queued, name); i >= 0 {
		c.queued = slices.Delete(c.queued, i, i+1)
		return
	}
	r := c.names[name]
	if r == nil {
		return
	}
	delete(c.names, name)
	if r.held {
		c.out.Leave(name)
	}
	if c.keep {
		c.retain(r)
	}
	for place, time := range r.deferred {
		if time > 0 {
			c.reply(place, name, time)
		}
	}
	c.begin(now)
}
