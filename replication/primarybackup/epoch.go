package primarybackup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/resend"
)

var zeroTime time.Time

// Adopt takes up a view that the master, or an operator in its place, has decided on. The view is durable, and obeyed,
// before any message that depends on it leaves. A view that is known already is not an error; an older view is
// [ErrOldView].
func (c *Core) Adopt(now time.Time, v View) error {
	c.now = now
	v = v.sorted()
	if err := v.Check(); err != nil {
		return fmt.Errorf("primarybackup: %w", err)
	}
	switch {
	case v.equal(&c.view):
		return nil
	case v.Epoch <= c.view.Epoch:
		return fmt.Errorf("%w: epoch %d, have %v", ErrOldView, v.Epoch, c.view)
	}
	c.setView(&v)
	if v.Primary != c.cfg.ID && v.counts(c.cfg.ID) {
		c.send(v.Primary, &message{kind: kindView, view: v}) // it may not have heard
	}
	return nil
}

// Install is an operator's Adopt. If this node is the primary and stays primary, it adopts the view as soon as the new
// backups have everything that was acknowledged. [ViewChanged] reports this. Until then writes need the copies that
// both views require. With a master, no other Install is allowed, and the master is asked for the view.
func (c *Core) Install(now time.Time, v View) error {
	c.now = now
	appointed := v.Primary == c.cfg.ID && v.Epoch > c.view.Epoch && v.Check() == nil
	stays := v.Primary == c.cfg.ID && (c.lead != nil || c.isStranded())
	switch pending := c.pendingView(); {
	case c.cfg.Manual:
	case !stays:
		return fmt.Errorf("primarybackup: with a Master, only the primary installs a view, and stays primary: %w", c.notLeader())
	case pending.Epoch > 0:
		return fmt.Errorf("%w: the master is being asked for %v", coterie.ErrOverloaded, pending)
	}
	if !stays || v.Epoch <= c.view.Epoch {
		if appointed {
			c.overrule()
		}
		return c.Adopt(now, v)
	}
	v = v.sorted()
	if err := v.Check(); err != nil {
		return fmt.Errorf("primarybackup: %w", err)
	}
	for _, id := range v.Backups {
		if !c.view.isBackup(id) && !c.view.isLearner(id) {
			return fmt.Errorf("primarybackup: View.Backups: %s must be a learner first", id)
		}
	}
	c.prepare(v)
	if c.isStranded() {
		c.recovery.installed = true
		c.reconsider()
	}
	return nil
}

// pendingView returns the view that the primary is preparing, or will prepare once it leads. Epoch 0 is none.
func (c *Core) pendingView() View {
	switch {
	case c.lead != nil:
		return c.lead.pending
	case c.asked.Epoch > 0:
		return c.asked
	}
	return c.recovery.wanted
}

// learn takes up a view that another node has reported.
func (c *Core) learn(v *View) {
	if v.Epoch > c.view.Epoch {
		c.setView(v)
	}
}

// setView takes up a newer view.
func (c *Core) setView(v *View) {
	old := c.lead
	c.silence.deposed = (c.silence.deposed || c.view.Primary == c.cfg.ID) && v.Primary != c.cfg.ID
	c.view = *v
	c.cand, c.deadAt, c.silence.primary = nil, c.now, 0
	c.recovery.enter(v.Primary == c.cfg.ID)
	c.handshakeWithMembers()
	if v.Primary == c.cfg.ID && len(v.Backups) == 0 { // by force, or this node had the only copy
		c.overrule()
	}
	stays := old != nil && v.Primary == c.cfg.ID && c.sealed <= v.Epoch
	if old != nil && !stays {
		c.stepDown()
	}
	c.term = Term{Epoch: v.Epoch}
	c.asked = View{}
	c.giveUp()
	c.diverged = false
	c.out.Emit(ViewChanged{c.view})
	if stays {
		c.renew(old)
		return
	}
	c.takeOffice()
	if c.lead == nil {
		c.saveState()
	}
}

// takeOffice makes this node the primary if its view says so. It does not if the node has promised to obey only a later
// epoch.
func (c *Core) takeOffice() {
	if c.view.Primary != c.cfg.ID || c.sealed > c.view.Epoch || c.lead != nil || c.identity.outdated || c.recovers() {
		return
	}
	c.diverged = false // from now on this log is the log
	c.lead = &reign{saved: c.log.last(), found: c.log.last(), beatDue: c.now, round: 1}
	c.renew(c.lead)
	c.lead.pending = c.asked // before a restart: the master may have decided so
	c.endRecovery()
	if c.lead.floor > 1 {
		c.lead.marks = []mark{{index: c.lead.floor}} // a write that was acknowledged before this term may be of any age
	}
}

// renew begins a term, for a node that was just promoted or restarted, or for a primary that continues in another view.
// Other nodes still have the entries that they are known to have, because no other node was primary in between.
func (c *Core) renew(l *reign) {
	c.term = Term{c.view.Epoch, c.start}
	old := l.peers
	l.peers = nil
	for _, id := range c.view.members()[1:] {
		p := &peer{id: id, next: c.log.last() + 1, inflight: resend.NewStream(c.cfg.Heartbeat, 2*c.cfg.FailoverWait)}
		p.inflight.Largest = c.cfg.MaxInflightBytes
		if i := slices.IndexFunc(old, func(p *peer) bool { return p.id == id }); i >= 0 {
			p.match, p.next, p.loss, p.silent = old[i].match, old[i].match+1, old[i].loss, old[i].silent
		}
		c.review(p)
		if live := c.live[id]; live != coterie.Dead {
			p.heard = c.now
		}
		l.peers = append(l.peers, p)
	}
	slices.SortFunc(l.peers, func(a, b *peer) int { return compareIDs(a.id, b.id) })
	l.open, l.beat, l.beatDue = false, false, c.now
	c.identity.named = false
	c.identity.upgrade.NewTerm()
	l.pending, l.fencedBy = View{}, 0
	l.beats = [keptBeats]beat{}
	for i := range l.reads { // the confirmations so far belong to another view
		l.reads[i].round, l.asking = l.round+1, true
	}
	c.saveState()
	c.append(Entry{Time: c.clock, Term: c.term, Internal: true})
	l.floor = c.log.last()
}

// stepDown ends this node's time as primary: it acknowledges nothing more. Entries that were sent to no node will not
// happen. The next primary may have the entries that were sent.
func (c *Core) stepDown() {
	l := c.lead
	c.lead = nil
	for index := c.log.last(); index > c.committed; index-- {
		if index > l.saved {
			c.reject(index, c.notLeader())
		} else {
			c.reject(index, errFenced)
		}
	}
	if c.log.last() > l.saved { // no record has it
		c.log.truncate(l.saved)
	}
	for _, r := range l.reads {
		c.out.Emit(Rejected{r.id, c.notLeader()})
	}
}

// reject answers the caller that waits for the entry at an index, if there is one.
func (c *Core) reject(index uint64, err error) {
	if e := c.log.at(index); e.ID != 0 {
		c.out.Emit(Rejected{e.ID, err})
		e.ID = 0
	}
}

var errFenced = errkind.Unknown(ErrFenced)

// Seal promises to obey no epoch before this one. It is for an operator who will decide on a view of this epoch, and
// who learns from the responses which entries each node has. Sealed answers when the promise is durable. A primary steps
// down. A node that is [Outdated] returns an error, because its log may lack acknowledged writes.
func (c *Core) Seal(now time.Time, epoch uint64) error {
	c.now = now
	if epoch <= c.view.Epoch || epoch < c.sealed {
		return fmt.Errorf("%w: seal for epoch %d, sealed for %d, have %v", ErrOldView, epoch, c.sealed, c.view)
	}
	if c.identity.outdated {
		return errOutdated
	}
	if c.lead != nil {
		c.stepDown()
	}
	c.seal(epoch)
	c.out.Emit(Sealed{c.position()})
	return nil
}

var errOutdated = errors.New("primarybackup: this node has lost its disk, and is not filled again yet; seal the other nodes")

func (c *Core) seal(epoch uint64) {
	if epoch > c.sealed {
		c.sealed = epoch
		c.saveState()
	}
}

func (c *Core) position() Position {
	return Position{Node: c.cfg.ID, Epoch: c.sealed, Term: c.log.lastTerm(), Index: c.log.last()}
}

// onSeal is a candidate's request. A primary does not answer: it is not dead, and goes on if the others let it.
func (c *Core) onSeal(from coterie.NodeID, m *message) {
	switch {
	case c.lead != nil, c.identity.outdated: // this node's log must not justify a promotion
	case m.sealed <= c.view.Epoch || m.sealed < c.sealed:
		c.sendRejection(from)
	default:
		c.seal(m.sealed)
		p := c.position()
		c.send(from, &message{kind: kindSealed, sealed: p.Epoch, index: p.Index, at: p.Term})
	}
}

// onRejected takes the news that this node's epoch is over, or will be.
func (c *Core) onRejected(m *message) {
	c.learn(&m.view)
	if c.cand != nil && m.sealed > c.cand.epoch {
		c.seal(m.sealed) // another candidate is ahead: the next try joins it
		c.cand, c.deadAt = nil, c.now
	}
	if l := c.lead; l != nil && m.sealed > c.view.Epoch && m.sealed > l.fencedBy {
		if l.fencedBy == 0 {
			l.fencedDue = c.now.Add(2 * c.cfg.FailoverWait) // the node that sealed it is about to get another view
		}
		l.fencedBy = m.sealed
	}
}
