package leaderless

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// debt is a hint (§4.6 of the paper): this node holds a key for a replica that lacks it, and hands it over.
type debt struct {
	link
	key    string
	target coterie.NodeID
	born   time.Duration // local time
	paid   bool          // or expired
	op     *op           // in progress
}

func (d *debt) size() int { return overhead + len(d.key) + len(d.target) }

// debtor is a node with the hints that are stored for it.
type debtor struct {
	target  coterie.NodeID
	keys    map[string]*debt
	queue   []*debt // the oldest first; those that are paid are skipped
	next    int     // place in the queue of the next to be handed over; all before were tried since at
	open    bool    // it answers: more than one may be in progress
	sending int
	at      time.Duration // when to try again
}

// handing is how many hints may be in progress to one node that answers.
const handing = 64

// debt returns a hint, which is made if it is not there.
func (c *Core) debt(target coterie.NodeID, key string) *debt {
	o := c.debts[target]
	if o == nil {
		o = &debtor{target: target, keys: map[string]*debt{}}
		c.debts[target] = o
	}
	d := o.keys[key]
	if d == nil {
		d = &debt{key: key, target: target}
		d.of = d
		o.keys[key] = d
		o.queue = append(o.queue, d)
		c.hintBytes += d.size()
		if it := c.items[key]; it != nil {
			it.debts++
		}
	}
	return d
}

func (c *Core) owed(target coterie.NodeID, key string) *debt {
	if o := c.debts[target]; o != nil {
		return o.keys[key]
	}
	return nil
}

// forgetDebt drops a hint, without a record.
func (c *Core) forgetDebt(d *debt) {
	o := c.debts[d.target]
	delete(o.keys, d.key)
	d.paid = true
	c.ledger.forget(&d.link)
	c.hintBytes -= d.size()
	if it := c.items[d.key]; it != nil {
		it.debts--
	}
	if d.op != nil {
		o.sending--
		c.close(d.op)
		d.op = nil
	}
}

// owe stores a hint for a key that this node holds, if there is space. A second hint for the same key and node is not
// stored, because the first one hands over the key's state at that time.
func (c *Core) owe(key string, target coterie.NodeID) {
	if target == c.cfg.ID || !c.isReplica(target, key) || c.owed(target, key) != nil {
		return
	}
	if c.hintBytes+(&debt{key: key, target: target}).size() > c.cfg.MaxHintBytes {
		c.metrics.HintsExpired++
		c.out.Emit(HintExpired{Key: key, Target: target})
		return
	}
	c.oweAnyway(key, target)
}

func (c *Core) oweAnyway(key string, target coterie.NodeID) {
	if c.owed(target, key) != nil {
		return
	}
	d := c.debt(target, key)
	d.born = c.local()
	c.save(&d.link)
	c.metrics.HintsKept++
	if o := c.debts[target]; o.at == 0 {
		o.at = c.local() + c.cfg.HintAfter
	}
}

// expireMoved gives up the hints for nodes that are no replicas of the key by the present placement.
func (c *Core) expireMoved() {
	for _, id := range slices.Sorted(maps.Keys(c.debts)) {
		for _, d := range c.debts[id].queue {
			if !d.paid && !c.isReplica(id, d.key) {
				c.expire(d)
			}
		}
	}
}

// startDebts counts what the journal held.
func (c *Core) startDebts() {
	for _, o := range c.debts {
		o.at = c.local()
		slices.SortStableFunc(o.queue, func(a, b *debt) int { return int(min(max(a.born-b.born, -1), 1)) })
	}
	for _, it := range c.items {
		it.debts = 0
	}
	for _, o := range c.debts {
		for key := range o.keys {
			if it := c.items[key]; it != nil {
				it.debts++
			}
		}
	}
}

// onOwe stores a hint for a replica that a coordinator could not reach.
func (c *Core) onOwe(m *message) {
	if it := c.items[m.key]; it != nil && it.owned && c.serving() {
		c.owe(m.key, m.target)
	}
}

// runDebts expires old hints, and hands over the hints for nodes that may be up again.
func (c *Core) runDebts() {
	for _, id := range slices.Sorted(maps.Keys(c.debts)) {
		o := c.debts[id]
		for len(o.queue) > 0 {
			d := o.queue[0]
			if !d.paid && d.born+c.cfg.HintTTL > c.local() {
				break
			}
			o.queue[0] = nil
			o.queue = o.queue[1:]
			o.next = max(o.next-1, 0)
			if !d.paid {
				c.expire(d)
			}
		}
		if len(o.keys) == 0 {
			delete(c.debts, id)
			continue
		}
		if o.at <= c.local() {
			o.at = c.local() + 4*c.cfg.HintAfter
			o.next = 0
			c.hand(o)
		}
	}
}

// expire gives a hint up. With the last hint of a stand-in's copy it drops the copy.
func (c *Core) expire(d *debt) {
	c.forgetDebt(d)
	c.note(encodeDebt(recordPaid, d))
	lost := c.dropUnowned(d.key)
	c.metrics.HintsExpired++
	c.out.Emit(HintExpired{Key: d.key, Target: d.target, Lost: lost})
}

// dropUnowned drops a key that this node held in place of others, if no hint is left.
func (c *Core) dropUnowned(key string) bool {
	it := c.items[key]
	if it == nil || it.owned || it.debts > 0 {
		return false
	}
	c.drop(it)
	return true
}

// hand sends one hint to a node that may be down, and many to a node that is up. Each hint is tried once until runDebts
// begins with the oldest again: a refused or lost hint does not block the others.
func (c *Core) hand(o *debtor) {
	room := 1
	if o.open {
		room = handing
	}
	for o.next < len(o.queue) && o.sending < room {
		d := o.queue[o.next]
		o.next++
		if d.paid || d.op != nil {
			continue
		}
		if c.items[d.key] == nil { // it was deleted since, and forgotten
			c.settle(d)
			continue
		}
		d.op = &op{kind: opHint, key: d.key, peer: c.peer(o.target), debt: d}
		o.sending++
		c.startOp(d.op)
	}
}

// handed takes the answer to a hint. It counts only if the key has not changed since it was sent.
func (c *Core) handed(o *op, m *message) {
	d := o.debt
	debtor := c.debts[d.target]
	debtor.open = m.kind != msgNack || m.reason != nackNotServing
	if m.kind == msgNack {
		c.dropHandOver(o)
		if debtor.open {
			c.hand(debtor)
		}
		return
	}
	if it := c.items[d.key]; it != nil && it.changes != o.changes {
		c.ask(o)
		return
	}
	c.settle(d)
	c.hand(debtor)
}

func (c *Core) dropHandOver(o *op) {
	o.debt.op = nil
	c.debts[o.debt.target].sending--
	c.close(o)
}

// settle ends a hint whose target has the key.
func (c *Core) settle(d *debt) {
	c.forgetDebt(d)
	c.note(encodeDebt(recordPaid, d))
	c.dropUnowned(d.key)
	c.metrics.HintsDelivered++
	c.out.Emit(HintDelivered{Key: d.key, Target: d.target})
}

// nextDebt is when runDebts has something to do.
func (c *Core) nextDebt() (at time.Duration, ok bool) {
	for _, o := range c.debts {
		if len(o.queue) == 0 {
			continue
		}
		next := min(o.at, o.queue[0].born+c.cfg.HintTTL)
		if !ok || next < at {
			at, ok = next, true
		}
	}
	return at, ok
}
