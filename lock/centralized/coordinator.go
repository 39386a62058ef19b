package centralized

import "time"

// atDesk takes a message to the coordinator.
func (c *Core) atDesk(now time.Time, from int, m message) {
	d := c.desk
	switch {
	case d == nil:
		c.see(m.epoch)
		return
	case m.epoch > d.epoch:
		c.overtaken(now, m.epoch)
		return
	case m.isQuestion() && d.followers[from].answered:
		c.onQuestion(from, m.name)
		return
	case m.epoch < d.epoch: // it does not know of this epoch, or did not when it sent this
		c.claimFrom(now, from)
		return
	}
	if m.number>>requestBits < d.followers[from].number>>requestBits {
		return // sent before a restart
	}
	if m.kind == kindPromise || m.kind == kindHolding {
		d.hear(now, from)
	}
	if d.restarted(from, m.number) {
		c.nextOfAll(now)
	}
	if c.desk != d {
		return // its tokens were used up
	}
	switch m.kind {
	case kindRequest:
		c.onRequest(now, from, m)
	case kindRelease:
		c.onRelease(now, from, m)
	case kindPromise:
		c.onPromise(now, from, m)
	case kindHolding:
		c.onHolding(now, from, m)
	}
}

// onRequest puts a node on the queue of a name. A new request of the holder says that it left, whether or not its
// release was lost.
func (c *Core) onRequest(now time.Time, from int, m message) {
	d := c.desk
	e := d.entry(m.name)
	switch {
	case e.holder == from && e.number == m.number && d.open:
		c.grantAgain(e)
		return
	case e.holder == from && e.number >= m.number:
		return
	case e.holder == from:
		d.free(e)
	}
	if !waits(e, from, m.number) && !e.leave(from, m.number) {
		e.queue = append(e.queue, waiter{from, m.number})
	}
	c.next(now, e)
}

func waits(e *entry, place int, number uint64) bool {
	for _, w := range e.queue {
		if w.place == place && w.number == number {
			return true
		}
	}
	return false
}

// onRelease ends a holding, or a request that waits.
func (c *Core) onRelease(now time.Time, from int, m message) {
	e := c.desk.names[m.name]
	if e == nil {
		return
	}
	e.leave(from, m.number)
	if e.holder == from && e.number <= m.number {
		c.desk.free(e)
	}
	c.next(now, e)
}

// onHolding hears that the holder is there, and asks it less often from then on.
func (c *Core) onHolding(now time.Time, from int, m message) {
	if e := c.desk.names[m.name]; e != nil && e.holder == from && e.number == m.number {
		e.pause = min(2*e.pause, backoff*c.cfg.Resend)
		e.at = now.Add(e.pause)
	}
}

// next grants a free name to the first waiter, and drops a name without holder and waiters. It starts to check the
// holder of a name once others wait for the name.
func (c *Core) next(now time.Time, e *entry) {
	d := c.desk
	if !d.open {
		return
	}
	if e.holder == nobody && len(e.queue) > 0 {
		if d.entries == maxEntries {
			c.claim(now) // its tokens are used up
			return
		}
		d.entries++
		w := e.queue[0]
		e.queue = append(e.queue[:0], e.queue[1:]...)
		e.holder, e.number, e.token = w.place, w.number, d.epoch<<entryBits|d.entries
		c.send(w.place, c.granting(e), &c.stats.Grants)
	}
	switch {
	case e.holder == nobody:
		delete(d.names, e.name)
	case len(e.queue) == 0:
		delete(d.waited, e.name)
	case d.waited[e.name] == nil:
		d.waited[e.name] = e
		e.resend, e.asked = resend{pause: c.cfg.Resend, at: now.Add(c.cfg.Resend)}, time.Time{}
		c.wakeAt(e.at)
	}
}

// nextOfAll does so for every name.
func (c *Core) nextOfAll(now time.Time) {
	d := c.desk
	for _, e := range sorted(d.names) {
		if c.desk == d { // else its tokens are used up
			c.next(now, e)
		}
	}
}

func (c *Core) granting(e *entry) message {
	return message{kind: kindGrant, epoch: c.desk.epoch, name: e.name, number: e.number, token: e.token}
}

func (c *Core) grantAgain(e *entry) {
	c.send(e.holder, c.granting(e), &c.stats.Repeats)
}

// tend does the work that is due at the desk.
func (c *Core) tend(now time.Time) {
	d := c.desk
	c.remind(now)
	c.tryOpen(now)
	if c.desk != d || !d.open {
		return
	}
	silent := false
	for _, e := range sorted(d.waited) {
		if !now.Before(e.at) {
			c.grantAgain(e)
			e.at = now.Add(c.cfg.Resend) // later if it answers
			if e.holder != c.self && !d.silent(e) {
				e.asked = now
			}
		}
		c.wakeAt(e.at)
		if c.cfg.Lost > 0 && c.elected == c.self && d.silent(e) {
			doubt := e.asked.Add(c.cfg.Lost / 2)
			silent = silent || !now.Before(doubt)
			c.wakeAt(doubt)
		}
	}
	if silent {
		c.claim(now)
	}
}
