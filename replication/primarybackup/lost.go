package primarybackup

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// A node whose disk was wiped, or replaced by an older copy, has forgotten entries and seals. When a member tells it so, it
// saves that it is outdated. It then gives no seal, asks for none, and does not lead. If it was the primary, the backups replace it.
//
// The primary sends it the log, but counts its responses for no write and no read. The disk counts again when both conditions hold:
//
//  1. The node has the log that the primary had when it heard of the loss. So it has every entry that it has ever confirmed, and
//     that was acknowledged.
//  2. All other backups with a healthy disk have confirmed a round that began after that moment. A candidate seals itself first,
//     and then confirms no round. So no candidate holds a seal that the node has forgotten. A dead backup delays the proof until
//     it leaves the view; the master then rejects all candidates of the previous view.

// diskLoss is the primary's knowledge of a peer whose disk does not count.
type diskLoss struct {
	disk    greeting.ID // the directory that is being filled
	round   uint64      // the first round after the primary has heard of the loss
	through uint64      // the end of the primary's log at that moment
}

// lost reports whether the gate says that the disk of a node does not count.
func (c *Core) lost(id coterie.NodeID) bool {
	return c.identity.gate.Verdict(id).Lost()
}

// heed acts on the verdicts of a member's handshake: this node's on the member's disk, and the member's on this node's disk.
func (c *Core) heed(r greeting.Report) {
	i := &c.identity
	if r.Ours.Lost() && (i.directory.Group == 0 || r.Greeting.Group == i.directory.Group) {
		c.outdate()
	}
	switch {
	case c.lead != nil:
		if p := c.lead.find(r.Peer); p != nil {
			c.review(p)
			c.advance()
		}
	case r.Peer == c.view.Primary && r.News && c.lost(r.Peer):
		c.deadAt = c.now
	}
}

// caughtUp reports whether this backup has committed an entry of the current term.
func (c *Core) caughtUp() bool {
	t, _ := c.log.term(c.committed)
	return t == c.term
}

// outdate saves that this node lacks entries that it had. The directory gets another identity, so that all members see the loss,
// and no proof of an earlier loss fits.
func (c *Core) outdate() {
	i := &c.identity
	if i.outdated {
		return
	}
	i.outdated, i.directory.Disk = true, 0
	i.directory.Start(&i.source)
	c.saveDirectory()
	c.say()
	c.out.Emit(Outdated{Epoch: c.view.Epoch})
	if c.lead != nil {
		c.stepDown()
	}
	c.cand, c.deadAt = nil, c.now
}

// mayRepeatTerms reports whether a node that joins a primary may have led on an empty disk. Its count of starts began again then.
// Its entries may therefore match acknowledged entries in index and term, but hold other commands.
func (c *Core) mayRepeatTerms(from coterie.NodeID, m header) bool {
	// The append may arrive before the handshake that makes this node outdated.
	deposed := c.silence.deposed || c.view.Primary == c.cfg.ID && m.epoch > c.view.Epoch
	return m.kind == kindAppend && c.log.last() > 0 && !c.isInitialMember(from, m) && (c.identity.outdated || deposed)
}

// disownLog makes this log match no other log, durably. The state machine may have applied the committed entries.
// They stay with a term that no primary has, so the primary finds the node diverged, and sends a snapshot.
func (c *Core) disownLog() {
	if c.lead != nil {
		c.stepDown()
	}
	c.log.truncate(c.committed)
	c.log.eraseTerms()
	c.meta.Term = Term{}
	c.saveBase(true)
}

// endLoss lets this node's disk count again. The disk holds the log through the index. flushGate saves the change.
func (c *Core) endLoss(index uint64) {
	c.identity.outdated = false
	c.identity.gate.Prove(index + 1) // a member may have met the previous directory at this very index
}

// overrule lets an outdated node lead, because an operator has decided so. It first asks its backups for entries.
func (c *Core) overrule() {
	if c.identity.outdated {
		c.endLoss(c.log.last())
		c.recovery.restarted = true
	}
}

// review makes the primary count a peer as the gate says. After a loss it finds out again which entries the peer has.
func (c *Core) review(p *peer) {
	g, _ := c.identity.gate.Find(p.id)
	switch {
	case !c.lost(p.id):
		p.loss = nil
	case p.loss == nil || p.loss.disk != g.Disk:
		p.loss = &diskLoss{disk: g.Disk, round: c.lead.round + 1, through: c.log.last()}
		p.met, p.round = false, 0
		p.restart(c.log.last())
	}
}

// prove tells a peer that its disk counts again, if the two conditions hold. The peer's next handshake ends the repetition.
func (c *Core) prove(p *peer) {
	l := c.lead
	if p.match < max(p.loss.through, l.floor) || slices.ContainsFunc(l.peers, func(q *peer) bool {
		return q.loss == nil && q.round < p.loss.round && (c.view.isBackup(q.id) || l.pending.isBackup(q.id))
	}) {
		return
	}
	c.send(p.id, &message{kind: kindDiskRestored, term: c.term, index: p.match, disk: uint64(p.loss.disk)})
}

// onDiskRestored takes the primary's proof.
func (c *Core) onDiskRestored(from coterie.NodeID, m *message) {
	i := &c.identity
	if i.outdated && from == c.view.Primary && m.term == c.term && greeting.ID(m.disk) == i.directory.Disk && m.index <= c.equalThrough() {
		c.endLoss(m.index)
	}
}
