package primarybackup

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// candidacy is a backup's attempt to have a node promoted, because the primary is dead. It seals the group, so that the
// old primary can acknowledge nothing more that the group does not know of. Then it proposes the node with the most
// entries.
type candidacy struct {
	epoch  uint64 // to be
	sealed map[coterie.NodeID]Position
	due    time.Time // repeat, or decide
	change Change    // once decided
}

// Liveness reports a failure detector's opinion of a node. It is meant for coterie.Detector's Watch.
func (c *Core) Liveness(now time.Time, id coterie.NodeID, l coterie.Liveness) {
	c.now, c.silence.watched = now, true
	if l == coterie.Dead && c.live[id] != coterie.Dead && id == c.view.Primary {
		c.deadAt = now
	}
	if l == coterie.Alive {
		delete(c.live, id)
		return
	}
	if _, known := c.live[id]; known || len(c.live) < maxWatched {
		c.live[id] = l
	}
}

// maxWatched bounds the opinions kept.
const maxWatched = 1024

// dead reports whether a node has failed: the detector says so, it does not answer, or it is the primary and has lost its disk.
func (c *Core) dead(id coterie.NodeID) bool {
	return c.live[id] == coterie.Dead || c.silent(id) || id == c.view.Primary && c.lost(id)
}

// govern asks the master for another view if one is wanted, and is called with every Tick.
func (c *Core) govern() {
	switch {
	case c.resumes():
		c.takeOffice()
	case c.view.Epoch == 0 || c.cfg.Manual && (c.lead == nil || c.lead.pending.Epoch == 0):
	case c.lead != nil:
		c.governView()
	case c.view.Primary == c.cfg.ID && !c.identity.outdated:
		c.askForOffice()
	case c.succeeds():
		c.candidate()
	default:
		c.cand = nil
	}
}

// resumes reports whether this node has restarted as the primary, and may lead again.
func (c *Core) resumes() bool {
	return c.recovery.restarted && c.view.Primary == c.cfg.ID && c.sealed <= c.view.Epoch && !c.identity.outdated
}

// succeeds reports whether this node is a backup that may replace a dead primary. A deposed primary that hears nobody takes its
// successor for dead. It waits until the successor has had the time to remove it from the view.
func (c *Core) succeeds() bool {
	if c.silence.deposed && c.silence.primary < primaryDeadAfter {
		return false
	}
	return c.dead(c.view.Primary) && c.view.isBackup(c.cfg.ID) && !c.identity.outdated
}

// governAt is when govern has something to do next. Its conditions must match the conditions of govern, or the node spins.
func (c *Core) governAt() time.Time {
	switch {
	case c.lead == nil && c.resumes() && !c.recovery.due.IsZero():
		return c.recovery.due
	case c.lead != nil || c.view.Epoch == 0 || c.cfg.Manual:
		return zeroTime // with the beats
	case c.cand != nil:
		return c.cand.due
	case c.view.Primary == c.cfg.ID && !c.identity.outdated:
		return c.askDue
	case c.succeeds():
		return c.candidateAt()
	}
	return zeroTime
}

// governView lets the primary take dead backups out and bring in learners that have caught up, one at a time.
func (c *Core) governView() {
	l := c.lead
	if c.now.Before(l.askDue) {
		return
	}
	if !c.cfg.Manual { // else the operator alone gives out epochs
		if l.pending.Epoch > 0 && c.asked.Epoch == 0 && c.regrets(&l.pending) {
			l.pending = View{} // nobody else knows of it
		}
		if l.pending.Epoch == 0 {
			if v, ok := c.betterView(); ok {
				c.prepare(v)
			}
		}
	}
	if l.pending.Epoch == 0 || c.asked.Epoch == 0 && !c.suits(&l.pending) {
		return
	}
	if c.cfg.Manual {
		v := l.pending
		c.setView(&v)
		return
	}
	l.askDue = c.now.Add(4 * c.cfg.FailoverWait)
	if c.asked.Epoch == 0 {
		c.asked = l.pending
		c.saveState() // a restart must not forget it: the master may decide so at any time
	}
	c.out.Emit(Wanted{Change{Prev: c.view.Epoch, View: l.pending, Prepared: true}})
}

// betterView returns the view that the primary wants in place of its own.
func (c *Core) betterView() (View, bool) {
	l, v := c.lead, c.view
	v.Epoch++
	if c.fenced() {
		// Another node was about to be promoted and was not. The nodes that it has sealed obey only a new epoch.
		v.Epoch = max(v.Epoch, l.fencedBy)
		return v, true
	}
	for _, id := range c.view.Backups {
		if c.dead(id) && len(c.view.Backups) > c.view.least() {
			v.Backups, v.Learners = without(v.Backups, id), with(v.Learners, id)
			return v, true
		}
	}
	for _, p := range l.peers {
		if c.view.isLearner(p.id) && c.fit(p) {
			v.Backups, v.Learners = with(v.Backups, p.id), without(v.Learners, p.id)
			return v, true
		}
	}
	return v, false
}

// fit reports whether a learner keeps up. It must have everything that was committed when the newest round began that
// it has confirmed.
func (c *Core) fit(p *peer) bool {
	l := c.lead
	newest := beat{}
	for _, b := range l.beats {
		if b.round <= p.round && b.round > newest.round {
			newest = b
		}
	}
	return !c.dead(p.id) && p.loss == nil && newest.round > 0 && p.match >= max(l.floor, newest.committed) && c.now.Sub(p.heard) < 4*c.cfg.Heartbeat
}

// fenced reports whether some node obeys only a later epoch, and none has come.
func (c *Core) fenced() bool {
	return c.lead.fencedBy > c.view.Epoch && !c.now.Before(c.lead.fencedDue)
}

// regrets reports whether the primary no longer wants a view that it has asked for. There are two reasons:
//   - Some nodes obey only a later epoch, and the view has an earlier epoch or another group.
//   - A backup of the view has died. It was a learner before, or a backup still has to catch up.
func (c *Core) regrets(v *View) bool {
	if c.fenced() && (v.Epoch < c.lead.fencedBy || !c.sameGroup(v)) {
		return true
	}
	for _, id := range v.Backups {
		if c.dead(id) && (c.view.isLearner(id) || !c.suits(v)) {
			return true
		}
	}
	return false
}

// prepare makes writes count by the view's rule too, from now on until the view changes. A restarted primary does so once it leads.
func (c *Core) prepare(v View) {
	if c.lead == nil {
		c.recovery.wanted = v
		return
	}
	c.lead.pending, c.lead.askDue = v, c.now
}

// suits reports whether all acknowledged writes are where the wanted view requires them: a failover from that view will
// look nowhere else.
func (c *Core) suits(v *View) bool {
	l := c.lead
	need := max(c.committed, l.floor)
	switch {
	case c.sameGroup(v):
		return true
	case v.Mode == SemiSync, v.Mode == Sync && c.view.Mode != Sync:
		return v.held(l.durable, l.match) >= need
	}
	for _, id := range v.Backups {
		if c.view.isBackup(id) && c.view.Mode != SemiSync {
			continue // it has everything already, or is within the window
		}
		match := l.match(id)
		if v.Mode == Sync && match < need || v.Mode == Async && !c.within(match, need) {
			return false
		}
	}
	return true
}

// within reports whether a backup lacks no more than the window of the log through need. The backup has the log through
// match, which must include the beginning of this term.
func (c *Core) within(match, need uint64) bool {
	w := c.cfg.Window
	return match >= max(c.lead.floor, c.log.start) && match+uint64(w.Records) >= need && c.log.bytes(match, need) <= w.Bytes
}

func (c *Core) sameGroup(v *View) bool {
	return v.Mode == c.view.Mode && v.Acks == c.view.Acks && slices.Equal(v.Backups, c.view.Backups)
}

// Declined says that the master rejected a Wanted change, and that it cannot happen any more.
func (c *Core) Declined(now time.Time, change Change) {
	c.now = now
	if l := c.lead; l != nil && l.pending.equal(&change.View) && change.Prev == c.view.Epoch {
		l.pending, c.asked = View{}, View{}
		c.saveState()
		l.askDue = now.Add(4 * c.cfg.FailoverWait)
	}
	if c.cand != nil && c.cand.epoch == change.View.Epoch {
		c.cand = nil
		c.deadAt = now // begin again, later
	}
}

// askForOffice is for a primary that has sealed a later epoch, because it gave a promise to a candidate or an operator.
func (c *Core) askForOffice() {
	if c.now.Before(c.askDue) {
		return
	}
	c.askDue = c.now.Add(4 * c.cfg.FailoverWait)
	v := c.view
	v.Epoch = c.sealed
	c.out.Emit(Wanted{Change{Prev: c.view.Epoch, View: v}})
}

// candidateAt is when this backup begins: the first by id at once, each other a while later.
func (c *Core) candidateAt() time.Time {
	rank := 0
	for _, id := range c.view.Backups {
		if id < c.cfg.ID && !c.dead(id) {
			rank++
		}
	}
	at := c.deadAt
	if silent := c.heard.Add(4 * c.cfg.Heartbeat); silent.After(at) {
		at = silent // a detector may be wrong
	}
	return at.Add(time.Duration(3*rank) * c.cfg.FailoverWait)
}

// candidate seals the group and decides when all that are not dead have answered, or enough have for long enough.
func (c *Core) candidate() {
	if c.cand == nil {
		if c.now.Before(c.candidateAt()) {
			return
		}
		c.cand = &candidacy{epoch: max(c.view.Epoch+1, c.sealed), sealed: map[coterie.NodeID]Position{}, due: c.now.Add(c.cfg.FailoverWait)}
		c.askForSeals()
		return
	}
	d := c.cand
	if c.now.Before(d.due) {
		return
	}
	d.due = c.now.Add(c.cfg.FailoverWait)
	switch {
	case d.epoch < c.sealed: // somebody else wants a later one
		c.cand = nil
		c.deadAt = c.now
	case d.change.View.Epoch > 0:
		d.due = c.now.Add(4 * c.cfg.FailoverWait)
		c.out.Emit(Wanted{d.change})
	case !c.decide():
		c.askForSeals()
	}
}

func (c *Core) askForSeals() {
	d := c.cand
	c.seal(d.epoch)
	p := c.position()
	c.send(c.cfg.ID, &message{kind: kindSealed, sealed: p.Epoch, index: p.Index, at: p.Term})
	for _, id := range c.view.members() {
		if _, have := d.sealed[id]; !have && id != c.cfg.ID && c.view.counts(id) {
			c.send(id, &message{kind: kindSeal, sealed: d.epoch})
		}
	}
}

// onSealed takes a response, also this node's own, from its disk.
func (c *Core) onSealed(from coterie.NodeID, m *message) {
	d := c.cand
	if d == nil || m.sealed != d.epoch || !c.view.counts(from) || d.change.View.Epoch > 0 {
		return
	}
	d.sealed[from] = Position{Node: from, Epoch: m.sealed, Term: m.at, Index: m.index}
	for _, id := range c.view.Backups {
		if _, have := d.sealed[id]; !have && !c.dead(id) {
			return
		}
	}
	c.decide()
}

// decide proposes the node with the most entries, if enough nodes have answered.
func (c *Core) decide() bool {
	d := c.cand
	if len(d.sealed) < c.view.seals() {
		return false
	}
	seals := make([]Position, 0, len(d.sealed))
	best := Position{}
	for _, id := range c.view.members() {
		p, ok := d.sealed[id]
		if !ok {
			continue
		}
		seals = append(seals, p)
		if best.Node == "" || best.behind(p) {
			best = p
		}
	}
	d.change = Change{Prev: c.view.Epoch, View: c.viewOf(best.Node, d.epoch), Seals: seals}
	d.due = c.now.Add(4 * c.cfg.FailoverWait)
	c.out.Emit(Wanted{d.change})
	return true
}

// viewOf is the view in which a node of the group takes the primary's place. In SemiSync the group stays: an earlier
// write may be on its members alone, and a later failover must meet them. In Sync and Async the dead nodes are left
// out, because every other node has the writes that must survive. They come back as learners.
func (c *Core) viewOf(primary coterie.NodeID, epoch uint64) View {
	v := c.view
	v.Epoch, v.Primary = epoch, primary
	v.Backups = without(v.Backups, primary)
	if primary == c.view.Primary {
		return v
	}
	if v.Mode == SemiSync {
		v.Backups = with(v.Backups, c.view.Primary)
		return v
	}
	if len(v.Backups) < v.least() {
		v.Backups = with(v.Backups, c.view.Primary) // writes wait for it
	} else {
		v.Learners = with(v.Learners, c.view.Primary)
	}
	for _, id := range c.view.Backups {
		if id != primary && c.dead(id) && len(v.Backups) > v.least() {
			v.Backups, v.Learners = without(v.Backups, id), with(v.Learners, id)
		}
	}
	return v
}
