package chain

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Configure puts the node into a view, by decision of the master or of an operator. It is enough to configure one node
// that is in both views: nodes in an older view learn the newer one from it. A view that the node knows is not an error. A
// node checks the rules for views as far as it can (see the package comment); the error wraps [ErrView].
func (c *Core) Configure(now time.Time, v View) error {
	c.now = now
	if err := v.validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrView, err)
	}
	switch {
	case v.Epoch < c.view.Epoch && c.empty():
		return fmt.Errorf("%w: its epoch is %d, this empty node is in %v: %s", ErrView, v.Epoch, c.view, foreignViewRemedy)
	case v.Epoch < c.view.Epoch:
		return fmt.Errorf("%w: its epoch is %d, this node is in %v", ErrView, v.Epoch, c.view)
	case v.Epoch == c.view.Epoch && !v.Equal(c.view):
		return fmt.Errorf("%w: %v has the epoch of %v", ErrView, v, c.view)
	case v.Epoch == c.view.Epoch:
		return nil
	case v.Head() == c.cfg.ID && !c.whole(v):
		return fmt.Errorf("%w: %q was never a settled part of the chain and may not be its head", ErrView, c.cfg.ID)
	}
	c.change(v.clone())
	return nil
}

const foreignViewRemedy = "if a wrong address has led the node to another chain, correct the address, and start the node with an empty directory"

// receiveView takes a newer view from a node of that view.
func (c *Core) receiveView(from coterie.NodeID, v View) {
	if v.Epoch > c.view.Epoch && v.Has(from) {
		c.change(v)
	} else if v.Epoch == c.view.Epoch {
		c.contact(from).answered = true
	}
}

// change leaves a view for a newer one. Entries that the node confirmed in the old view stay confirmed: they are on its
// disk, and the new view truncates no committed entry.
func (c *Core) change(v View) {
	was := c.place >= 0
	skipped := c.view.Epoch > 0 && v.Epoch > c.view.Epoch+1
	c.enter(v)
	c.regroup(skipped)
	switch {
	case c.place < 0:
		c.joined = never
	case !was || c.joined == never:
		c.joined = v.Epoch
	}
	c.save(c.encode(c.state()))
	c.out.Emit(ViewChanged{v.clone()})
	if !c.view.Has(c.cfg.ID) {
		c.requests.reject(c, fmt.Errorf("%w: the node was left out of the chain", coterie.ErrUnknownOutcome))
		c.reads.reject(c, ErrNotMember)
	} else {
		if skipped { // by a view that may have left this node out: then what it proposed is applied and forgotten
			c.requests.reject(c, fmt.Errorf("%w: the node may have been left out of the chain", coterie.ErrUnknownOutcome))
		}
		c.requests.restart()
		c.reads.enter()
	}
	if c.place < 0 {
		c.requests.renumber(v.Epoch)
	}
	c.heartbeat.next = c.now
}

// enter takes the place that a view has for this node.
func (c *Core) enter(v View) {
	c.view = v
	c.place = slices.Index(v.Chain, c.cfg.ID)
	c.term, c.matched = term{epoch: v.Epoch}, c.committed
	c.settlement.enter()
	c.recovery, c.gap = recovery{}, gap{}
	c.acks.enter(len(v.Chain))
	c.contacts = make([]contact, len(v.Chain)+1)
	c.lease.enter(c)
	c.batch = newBatch(&c.cfg) // the commands are of an older term; this node sends its own again
	if c.fetch.from != c.predecessor() {
		c.giveUp()
	}
	clear(c.known)
	for _, id := range slices.Concat(v.Chain, v.Learners) {
		c.known[string(id)] = id
	}
	var down []coterie.NodeID
	switch {
	case c.isTail():
		down = v.Learners
	case c.place >= 0:
		down = v.Chain[c.place+1 : c.place+2]
	}
	c.down = nil
	for _, id := range down {
		c.down = append(c.down, &follower{id: id})
	}
	c.rewind()
}

// others are the nodes of the view but this one.
func (c *Core) others() []coterie.NodeID {
	return slices.DeleteFunc(slices.Concat(c.view.Chain, c.view.Learners), func(id coterie.NodeID) bool { return id == c.cfg.ID })
}

// whole reports whether the node has everything that was ever committed, so that it may be the head. It has been in the
// chain from the beginning, or it has received the beginning of a term, and all before, since it joined.
func (c *Core) whole(v View) bool {
	was := c.place >= 0
	return was && (c.joined == 0 || c.joined != never && c.hist.lastTerm().epoch >= c.joined && c.joined < v.Epoch)
}

// lead begins a term at the head, once it may: the view and the count of this start are durable. The first entry of a
// term is the chain's own; with it, all before it is committed.
func (c *Core) lead() {
	if !c.isHead() || !c.identity.checked || !c.journal.bootDurable || c.journal.durableEpoch != c.view.Epoch || c.term.boot == c.boot {
		return
	}
	if c.joined != 0 && c.hist.lastTerm().epoch < c.joined {
		return // this node lacks what was committed before it came
	}
	if !c.recovered() {
		return
	}
	c.term = term{epoch: c.view.Epoch, boot: c.boot}
	c.matched = c.hist.last()
	c.rewind()
	c.batch.prepend(Entry{Command: c.members()})
	c.requests.restart()
	c.requests.flush(c)
}

// heartbeat limits the rate of a node's beats. A round of beats is due once per period. An extra beat, which asks for a newer
// view, leaves at most four times per period.
type heartbeat struct {
	next    time.Time // when the next round is due
	askedAt time.Time // when the node last asked for a newer view
}

// due reports whether a round is due. If so, it schedules the next round.
func (h *heartbeat) due(now time.Time, period time.Duration) bool {
	if now.Before(h.next) {
		return false
	}
	h.next = now.Add(period)
	return true
}

// mayAsk reports whether the node may ask for a newer view. If so, it counts the question.
func (h *heartbeat) mayAsk(now time.Time, period time.Duration) bool {
	if now.Sub(h.askedAt) <= period/4 {
		return false
	}
	h.askedAt = now
	return true
}

// beats sends every other node of the view the news that it may have missed, and asks it to extend the lease.
func (c *Core) beats() {
	c.lease.ask(c)
	for _, id := range c.others() {
		c.beat(id, false)
	}
}

// beat tells one node; missing says that its Update did not fit.
func (c *Core) beat(to coterie.NodeID, missing bool) {
	m := message{kind: kindBeat, term: term{epoch: c.view.Epoch}} // asks for a newer view, and says nothing else
	if c.identity.outside && c.cfg.Join && c.view.Epoch > 0 {
		m.term.epoch-- // asks for the current view too: the response shows that the link works both ways
	} else if c.identity.checked {
		m = message{
			kind: kindBeat, term: c.term, round: c.lease.round, echo: c.lease.grant(c, to), seq: c.matched, stable: c.stable(),
			committed: c.committed, want: missing || c.isHead() && c.batch.holds(to),
		}
	}
	c.out.SendEarly(to, c.encode(&m))
}

// receiveBeat takes from a beat everything that its sender may have sent before in lost messages.
func (c *Core) receiveBeat(from coterie.NodeID, m *message) {
	if !c.view.Has(from) {
		return
	}
	c.lease.heard(from, m)
	if from == c.view.Head() && m.term.boot > 0 {
		c.settlement.heardHead(m.seq)
		c.requests.heardHead(c, m)
	}
	if m.term.boot > 0 && from == c.predecessor() {
		c.adopt(m.term)
	}
	if boot := m.round >> 32; m.term.boot > 0 && (boot > 0 || m.group == 0) {
		c.receiveStable(from, m.term, m.stable, boot)
	}
	for _, f := range c.down {
		if f.id == from {
			c.heard(f, m)
		}
	}
	c.receiveCommit(from, m.term, m.committed)
}
