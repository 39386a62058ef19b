package primarybackup

import (
	"slices"
	"time"
)

// pendingRead waits until enough backups have confirmed that they still obey this primary, and until everything that
// was acknowledged before is committed.
type pendingRead struct {
	id    uint64
	round uint64 // begun after the read was asked
	index uint64
}

// Read asks for a point in the log whose state is fit to answer a linearizable read that begins now. The id follows the
// same rules as the id of Propose. The response comes once: ReadAt or Rejected.
func (c *Core) Read(now time.Time, id uint64) {
	c.now = now
	l := c.lead
	if l == nil {
		c.out.Emit(Rejected{id, c.notLeader()})
		return
	}
	l.asking = true // the round that Ready begins
	l.reads = append(l.reads, pendingRead{id: id, round: l.round + 1, index: max(c.committed, l.floor)})
}

// forgetRead gives up a read that nobody waits for.
func (c *Core) forgetRead(id uint64) {
	if l := c.lead; l != nil {
		l.reads = slices.DeleteFunc(l.reads, func(r pendingRead) bool { return r.id == id })
	}
}

// answerReads answers, in order, the reads whose round is confirmed.
func (c *Core) answerReads() {
	l := c.lead
	n := 0
	for n < len(l.reads) && l.reads[n].index <= c.committed && c.confirmed(l.reads[n].round) {
		c.out.Emit(ReadAt{l.reads[n].id, l.reads[n].index})
		n++
	}
	l.reads = append(l.reads[:0], l.reads[n:]...)
}

// confirmed reports whether it is certain that no other node had been promoted when a round began: enough backups have
// answered in it. A view that the master may have decided on counts too, because its group alone could then promote a
// node.
func (c *Core) confirmed(round uint64) bool {
	return c.confirmedBy(&c.view, round) && (c.lead.pending.Epoch == 0 || c.confirmedBy(&c.lead.pending, round))
}

func (c *Core) confirmedBy(v *View, round uint64) bool {
	n := 0
	for _, id := range v.Backups {
		if p := c.lead.find(id); p != nil && p.loss == nil && p.round >= round {
			n++
		}
	}
	return n >= v.confirms()
}

// wanted is the newest round that a read waits for; 0 if none does.
func (l *reign) wanted() uint64 {
	if len(l.reads) == 0 {
		return 0
	}
	return l.reads[len(l.reads)-1].round
}
