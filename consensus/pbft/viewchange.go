package pbft

import (
	"slices"
	"time"
)

// changing is the progress of a replica towards the next view (§4.4).
type changing struct {
	deadline time.Time // when to give up the awaited view; zero until a quorum wants that view
	attempts int       // view changes since something was executed
	mine     []byte    // this replica's VIEW-CHANGE
	newView  []byte    // the NEW-VIEW of the current view, to be repeated; it is also the record of having entered it
}

// timeout is how long the replica waits now. It doubles with each view without progress, so that in the end a correct
// primary has enough time (§4.5.2 of the TOCS version).
func (c *Core) timeout() time.Duration {
	return c.cfg.ViewTimeout << min(c.change.attempts, maxDoublings)
}

const maxDoublings = 6

// deadline is when the primary is given up; zero if nothing is waited for.
func (c *Core) deadline() time.Time {
	if c.abstains() {
		return time.Time{} // it follows the views of the others
	}
	if !c.active {
		return c.change.deadline
	}
	next := c.slots[c.state.seq+1]
	if c.isPrimary() || c.stable.seq > c.state.seq || next != nil && next.decided != nil {
		return time.Time{} // the state machine, or this replica, is late, not the primary
	}
	var first time.Time
	sooner := func(t time.Time) {
		if !t.IsZero() && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	for i := range c.pools {
		sooner(c.pools[i].since)
	}
	if next != nil && next.pre.seq != 0 && next.pre.view == c.view {
		sooner(next.since)
	}
	if first.IsZero() {
		return first
	}
	return c.allowForTransfer(first.Add(c.timeout()))
}

// restartTimers gives a new primary its time.
func (c *Core) restartTimers() {
	for i := range c.pools {
		if p := &c.pools[i]; !p.since.IsZero() {
			p.wait(p.num, c.now)
		}
	}
	for _, s := range c.slots {
		if s.pre.seq != 0 {
			s.since = c.now
		}
	}
}

// startViewChange leaves the current view: from now on this replica takes part in none until the new one begins (§4.4).
func (c *Core) startViewChange(view uint64) {
	if view <= c.view {
		return
	}
	c.view, c.active = view, false
	c.change = changing{attempts: c.change.attempts + 1}
	c.metrics.ViewChanges++
	c.save(kindView, c.view)
	c.tellLeader()
	c.sendViewChange()
}

// sendViewChange sends this replica's state to all replicas: its last stable checkpoint, and for each number above it
// the newest proof that it prepared (§4.4).
func (c *Core) sendViewChange() {
	if c.abstains() {
		return
	}
	vc := viewChange{view: c.view, from: c.me, stable: c.stable.seq, proof: c.stable.proof}
	for _, n := range c.sortedSlots() {
		if s := c.slots[n]; n > c.stable.seq && s.prepared != nil {
			vc.prepared = append(vc.prepared, s.prepared)
		}
	}
	raw := vc.unsigned()
	raw = append(raw, c.group.sign(c.cfg.Key, raw)...)
	c.change.mine = payloadOf(raw)
	c.broadcast(c.change.mine)
	c.considerNewView()
}

// handleViewChange follows f+1 others into the smallest view that they want, because at least one of them is correct.
// Thus no replica that can make progress is left behind, and Byzantine replicas cannot hurry the others (§4.5.2 of the
// TOCS version).
func (c *Core) handleViewChange(vc *viewChange) {
	p := &c.peers[vc.from]
	if p.change != nil && p.change.view >= vc.view {
		return
	}
	p.change = vc
	var above []uint64
	for i := range c.peers {
		if w := c.peers[i].change; w != nil && w.view > c.view {
			above = append(above, w.view)
		}
	}
	if len(above) > c.group.faulty {
		c.startViewChange(slices.Min(above))
	}
	c.considerNewView()
}

// considerNewView begins the view, on its primary, when a quorum wants it. The others wait for it no longer than the
// timeout, which begins when a quorum wants this view or a later one. A replica that has gone on to a later view no
// longer repeats its VIEW-CHANGE for this view, and the earlier copies may have been lost.
func (c *Core) considerNewView() {
	if c.active || c.abstains() {
		return
	}
	var changes []*viewChange
	left := 0
	for i := range c.peers {
		vc := c.peers[i].change
		if vc == nil || vc.view < c.view {
			continue
		}
		left++
		if vc.view == c.view {
			changes = append(changes, vc)
		}
	}
	if left >= c.group.quorum && c.change.deadline.IsZero() {
		c.change.deadline = c.now.Add(c.timeout())
	}
	if len(changes) < c.group.quorum || !c.isPrimary() {
		return
	}
	nv := &newView{view: c.view, from: c.me, changes: changes[:c.group.quorum]}
	for _, v := range prePreparesOf(nv.changes, c.view) {
		nv.prePrepares = append(nv.prePrepares, c.signVote(kindPrePrepare, v.view, v.seq, v.digest))
	}
	raw := nv.appendUnsigned(nil)
	raw = append(raw, c.group.sign(c.cfg.Key, raw)...)
	// The primary saves its new pre-prepares before it sends them: the message is the record.
	c.enterView(nv, payloadOf(raw))
	c.broadcast(c.change.newView)
}

// handleNewView enters the view, unless this replica is already in it. The message is then the primary's message to
// itself, or a repetition.
func (c *Core) handleNewView(nv *newView) {
	if nv.view < c.view {
		return
	}
	if nv.view > c.view || !c.active {
		c.enterView(nv, payloadOf(nv.raw))
	}
	for i := range nv.prePrepares {
		v := &nv.prePrepares[i]
		if s := c.slots[v.seq]; s != nil && s.pre.agrees(v) {
			s.prepares[v.from] = *v
			c.progress(v.seq)
		}
	}
}

// enterView begins a view. Its NEW-VIEW lists the numbers that may have been committed before. One record, the message
// itself, holds both the new view and the values accepted in it. With two records, a crash between them would let the
// replica accept another value for one of these numbers.
func (c *Core) enterView(nv *newView, payload []byte) {
	c.view, c.active = nv.view, true
	c.change = changing{attempts: c.change.attempts, newView: payload}
	c.metrics.NewViews++
	for _, vc := range nv.changes {
		if vc.stable > c.stable.seq {
			c.becomeStable(vc.proof)
		}
	}
	c.saveRecord(payload)
	c.next = max(c.stable.seq, c.state.seq) + 1
	for _, v := range nv.prePrepares {
		if !c.inWindow(v.seq) {
			continue
		}
		c.next = max(c.next, v.seq+1)
		s := c.slot(v.seq)
		s.pre, s.committed, s.since = v, false, c.now
		b := c.find(v.digest)
		if b == nil {
			continue // the next status asks for the batch
		}
		c.hold(b, v.seq)
		if h := c.batches[v.digest]; h.pre.seq == 0 { // else the batch is in an earlier record
			h.pre = v
			c.saveAccepted(s, b)
		}
		if !c.isPrimary() {
			c.sendPrepare(s)
		}
	}
	c.restartTimers()
	c.tellLeader()
	if !c.isPrimary() {
		for i := range c.own.sent {
			c.out.Send(c.group.ids[c.group.primary(c.view)], payloadOf(c.own.sent[i].request.raw))
		}
	}
	c.status.due = true
}
