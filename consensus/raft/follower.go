package raft

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

// followership is a node's volatile state towards its leader. Within a term epoch only grows, unless the cluster changes.
type followership struct {
	epoch    uint64 // the index of the newest configuration that the leader of this term has named in a message
	expelled bool   // a leader has said that this node is no member, and no append has come since
	ack      reply
	early    earlyAppends
}

// late notes the epoch of an append, and reports whether this node has heard of a newer one. The append counts as lost then:
// this node may have been a witness, which gets entries without their commands, and hold data now.
func (f *followership) late(epoch uint64) bool {
	if epoch < f.epoch {
		return true
	}
	f.epoch = epoch
	return false
}

// reply is the answer to the leader that a batch of appends comes to: one message, however many there were.
type reply struct {
	due     bool
	to      coterie.NodeID
	term    uint64
	match   uint64
	refused bool   // unless a later append was taken
	index   uint64 // the index of the entry that the log lacks or contradicts
	at      uint64 // its term at the leader
	round   uint64
	epoch   uint64
}

// begin makes an answer to a message due, and notes the round and the epoch to echo. A reply is about one term and leader.
func (r *reply) begin(to coterie.NodeID, term uint64, m *message) {
	if !r.due || r.term != term {
		*r = reply{due: true, to: to, term: term}
	}
	r.round, r.epoch = max(r.round, m.round), max(r.epoch, m.epoch)
}

// accept notes that the log agrees with the leader's log through an index.
func (r *reply) accept(match uint64) { r.match = max(r.match, match) }

// refuse notes an entry of the leader that the log lacks or contradicts. The reply names the earliest such entry.
func (r *reply) refuse(index, term uint64) {
	if !r.refused || index < r.index {
		r.refused, r.index, r.at = true, index, term
	}
}

// handleAppend is the receiver's side of AppendEntries (figure 2). The term is this node's; the message has been
// decoded, its entries behind the end of the log.
func (c *Core) handleAppend(from coterie.NodeID, m *message, payload []byte) {
	if c.role != Follower || c.leader != from {
		c.becomeFollower(c.term, from)
	}
	c.timer.heardLeader(c.now, m.quiet)
	c.timer.leaderFree = m.free
	c.resumeIntake()
	c.follow.expelled = false
	if m.count == 0 {
		c.snapshotIfIdle()
	}
	if c.follow.late(m.epoch) {
		return
	}
	c.follow.ack.begin(from, c.term, m)
	defer c.followIdentity(m)
	if m.index > c.log.last() || !c.precedes(m) {
		c.follow.ack.refuse(m.index, m.at)
		return
	}
	last := m.index + uint64(m.count)
	switch fresh := c.firstNew(m); {
	case fresh > last:
	case fresh > c.log.last() && c.applyLags(len(m.body)):
		last = fresh - 1 // the leader sends the rest again
	default:
		c.storeEntries(m, fresh, payload)
	}
	c.commitTo(min(m.commit, last))
	c.follow.ack.accept(max(last, c.committed))
}

// precedes reports whether the log agrees with the entry before the message's. Committed entries agree with every
// leader's entries (Leader Completeness), and all entries before the log are committed.
func (c *Core) precedes(m *message) bool {
	if m.index > c.committed {
		return c.log.matches(m.index, m.at)
	}
	c.requireSame(m.index, m.at)
	return true
}

// firstNew returns the index of the message's first entry that the log lacks or contradicts; the next after the
// message if there is none.
func (c *Core) firstNew(m *message) uint64 {
	for i := range m.entries {
		index := m.index + 1 + uint64(i)
		if index <= c.committed {
			c.requireSame(index, m.entries[i].Term)
			continue
		}
		if !c.log.matches(index, m.entries[i].Term) {
			return index
		}
	}
	return m.index + uint64(m.count) + 1
}

// storeEntries makes the message's entries from an index on the end of the log. Its bytes are the record.
func (c *Core) storeEntries(m *message, fresh uint64, payload []byte) {
	if fresh <= c.log.last() {
		c.metrics.Truncated += c.log.last() - fresh + 1
		c.cutTail(fresh-1, coterie.ErrUnknownOutcome)
	}
	entries := m.entries[fresh-m.index-1:]
	copy(c.log.room(len(entries)), entries)
	c.log.extend(len(entries))
	for i := range entries {
		e := c.log.at(fresh + uint64(i))
		c.apply.pending += len(e.Command)
		if e.Internal && len(e.Command) > 0 {
			c.adopt(fresh + uint64(i))
		}
	}
	c.save(payload, c.log.last())
}

// Resume implements [consensus.Resumer].
func (c *Core) Resume(now time.Time, index uint64) {
	c.enter(now)
	defer c.checkInvariants()
	if index <= c.log.last() {
		c.commitTo(index)
	}
}

// commitTo learns that the log is decided through an index that it holds.
func (c *Core) commitTo(index uint64) {
	if index <= c.committed {
		return
	}
	if index > c.log.last() {
		panic(fmt.Sprintf("raft: told of commit %d, the log ends at %d", index, c.log.last()))
	}
	c.committed = index
	c.trace(TraceCommit, nil, "")
	c.afterCommit()
}

// flushReply answers the leader at the end of a batch, when all that was taken is being saved.
func (c *Core) flushReply() {
	a := &c.follow.ack
	if !a.due {
		return
	}
	a.due = false
	refused := a.refused && a.index > a.match
	if a.term != c.term || c.withholdsAcks() && !refused {
		return
	}
	m := message{kind: kindAppendReply, term: a.term, index: a.match, round: a.round, epoch: a.epoch, lost: c.ident.folder.lost}
	m.hint = c.reportApplied()
	if refused {
		m.refused, m.index = true, a.index
		m.hint, m.at = c.mayAgree(a.index, a.at)
	}
	c.send(a.to, &m)
}

// mayAgree returns the last entry, up to an index, that can agree with the log of a leader whose entry there has the given
// term, and that entry's term. The terms of a log never decrease, so that no entry of a newer term can. The leader skips its
// own entries by the same rule. So each answer bypasses at least one term (§5.3).
func (c *Core) mayAgree(index, leaderTerm uint64) (agree, term uint64) {
	agree = min(index, c.log.last())
	for {
		term, _ = c.log.term(agree)
		if term <= leaderTerm || agree <= max(c.committed, c.log.start) {
			return agree, term
		}
		agree--
	}
}
