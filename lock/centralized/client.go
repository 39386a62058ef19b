package centralized

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie/lock"
)

// request is one name that this node holds or asks for.
type request struct {
	name     string
	number   uint64 // never used before by this node; the incarnation, then a count
	token    uint64 // by which it is held; 0 while it waits
	pause    time.Duration
	repeatAt time.Time
	behind   bool // the coordinator of the promised epoch has said that another node holds the name; see try.go
}

func (r *request) held() bool { return r.token != 0 }

// Request asks the coordinator for a name. While Config.MaxNames names are held or asked for, it is queued until one of
// them is released.
func (c *Core) Request(now time.Time, name string) {
	c.start()
	if c.names[name] != nil || slices.Contains(c.queued, name) {
		return
	}
	c.queued = append(c.queued, name)
	c.begin(now)
}

// begin asks for the queued names for which there is room.
func (c *Core) begin(now time.Time) {
	for len(c.queued) > 0 && len(c.names) < c.cfg.MaxNames {
		r := &request{name: c.queued[0]}
		c.queued = slices.Delete(c.queued, 0, 1)
		c.names[r.name] = r
		c.ask(now, r)
	}
}

// ask makes a request by a new number. Without a coordinator it waits for a claim.
func (c *Core) ask(now time.Time, r *request) {
	c.requests++
	r.number, r.token = c.incarnation<<requestBits|c.requests, 0
	c.askAgain(now, r)
}

// askAgain sends a request to a coordinator that has not had it.
func (c *Core) askAgain(now time.Time, r *request) {
	r.pause, r.behind = c.cfg.Resend, false
	r.repeatAt = now.Add(r.pause)
	c.wakeAt(r.repeatAt)
	if c.promised > 0 {
		c.send(c.owner(c.promised), c.asking(r), &c.stats.Requests)
	}
}

func (c *Core) asking(r *request) message {
	return message{kind: kindRequest, epoch: c.promised, name: r.name, number: r.number}
}

// repeat sends unanswered requests again. It cannot distinguish a lost message, a long queue and a dead coordinator. It
// also sends the request to the node that the election names. The request tells that node which epoch its claim must
// exceed.
func (c *Core) repeat(now time.Time) {
	for _, r := range c.waiting() {
		if !now.Before(r.repeatAt) {
			r.pause = min(2*r.pause, backoff*c.cfg.Resend)
			r.repeatAt = now.Add(r.pause)
			to := nobody
			if c.promised > 0 {
				to = c.owner(c.promised)
				c.send(to, c.asking(r), &c.stats.Repeats)
			}
			if c.elected != nobody && c.elected != to {
				c.send(c.elected, c.asking(r), &c.stats.Repeats)
			}
		}
		c.wakeAt(r.repeatAt)
	}
}

// waiting are the requests without a response, oldest first.
func (c *Core) waiting() []*request {
	var waiting []*request
	for _, r := range c.names {
		if !r.held() {
			waiting = append(waiting, r)
		}
	}
	slices.SortFunc(waiting, func(a, b *request) int { return cmp.Compare(a.number, b.number) })
	return waiting
}

// Release leaves a name, or withdraws the request for it.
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
	if r.held() {
		c.out.Leave(name)
	}
	if c.promised > 0 {
		c.release(name, r.number)
	}
	c.begin(now)
}

// release tells the coordinator that a request is over: it will never be entered, or not again. If the message is lost,
// the coordinator repeats the grant when another node waits, and gets the release again.
func (c *Core) release(name string, number uint64) {
	m := message{kind: kindRelease, epoch: c.promised, name: name, number: number}
	c.send(c.owner(c.promised), m, &c.stats.Releases)
}

// onGrant enters the name if its request waits for this grant. A repeated grant of a name that the node already holds
// asks whether it still does.
func (c *Core) onGrant(_ time.Time, from int, m message) {
	if m.epoch < c.promised {
		c.reject(from)
		return
	}
	if m.epoch > c.promised { // no coordinator grants to a node that has not promised: this node's journal was wiped
		return
	}
	r := c.names[m.name]
	mine := r != nil && r.number == m.number
	switch {
	case mine && !r.held() && (m.token>>entryBits == m.epoch):
		r.token = m.token
		c.out.Enter(r.name, r.token)
	case mine && r.token == m.token:
		c.send(from, message{kind: kindHolding, epoch: c.promised, name: m.name, number: m.number}, &c.stats.Others)
	case !mine:
		c.release(m.name, m.number)
	}
}

// onClaim promises an epoch that is not over, and reports.
func (c *Core) onClaim(now time.Time, from int, m message) {
	if m.epoch < c.promised {
		c.reject(from)
		return
	}
	rises := m.epoch > c.promised
	if rises {
		c.overtaken(now, m.epoch)
		c.promise(m.epoch)
	}
	if m.over {
		c.forfeit(now, m.epoch)
	}
	c.send(from, c.report(m), &c.stats.Others)
	if rises {
		for _, r := range c.waiting() {
			c.askAgain(now, r)
		}
	}
}

// promise obeys no epoch lower than this one any more.
func (c *Core) promise(epoch uint64) {
	c.see(epoch)
	c.promised = epoch
	c.save()
}

// reject tells a coordinator that its epoch is over.
func (c *Core) reject(to int) {
	c.send(to, message{kind: kindRejection, epoch: c.promised}, &c.stats.Others)
}

// report lists the names that this node holds, from a given name on, as many as fit.
func (c *Core) report(claim message) message {
	m := message{
		kind: kindPromise, epoch: claim.epoch, name: claim.name, over: claim.over,
		number: c.incarnation<<requestBits | c.requests,
	}
	if claim.over {
		return m // the remaining names were granted by the asking coordinator
	}
	size := 0
	for _, name := range slices.Sorted(maps.Keys(c.names)) {
		r := c.names[name]
		if !r.held() || name < claim.name {
			continue
		}
		if size > 0 && size+len(name) > pageBytes {
			m.more = true
			break
		}
		size += len(name) + 24
		m.held = append(m.held, holding{name: name, number: r.number, token: r.token})
	}
	return m
}

// forfeit ends the holdings from epochs before this one. If the application was not yet told about an entry of the same
// batch, forfeit sends the request again instead.
func (c *Core) forfeit(now time.Time, epoch uint64) {
	for _, name := range slices.Sorted(maps.Keys(c.names)) {
		r := c.names[name]
		switch {
		case !r.held() || r.token>>entryBits >= epoch:
		case c.out.Leave(name):
			delete(c.names, name)
			c.out.Emit(lock.Forfeited{Name: name})
		default:
			c.ask(now, r)
		}
	}
	c.begin(now)
}
