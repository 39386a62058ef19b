package paxos

import (
	"time"

	"github.com/coterie-go/coterie"
)

// A node that lacks chosen values asks another node for them. If that node has compacted its log, it answers with the snapshot in
// their place. The node that asks keeps the state of the transfer. A question asks for several answers, so that a distant node
// catches up faster than its cluster writes.

// pull describes the chosen slots that a node still has to fetch.
type pull struct {
	from    coterie.NodeID
	through uint64
	due     instant // when to ask
	heard   instant // when from was chosen to be asked, or last sent something that was missing

	asked  instant       // when the newest question left
	wait   time.Duration // the wait for an answer, until the question is repeated
	burst  int           // answers that a question asks for
	left   int           // answers to the newest question that have not come
	paused bool          // the next question waits for the state machine
}

// maxBurst is how many answers a question may ask for. Each has Config.MaxMessageBytes.
const maxBurst = 16

// notice is a leader's statement that all slots through a slot are chosen. The leader has proposed one value for each slot
// in its ballot. A node that has accepted a value in that ballot therefore holds the chosen value.
type notice struct {
	ballot  Ballot
	through uint64
}

// covers reports whether a value that is accepted in the slot and the ballot is chosen.
func (n *notice) covers(slot uint64, ballot Ballot) bool {
	return slot <= n.through && ballot == n.ballot
}

// follow forgets the notice of another ballot.
func (n *notice) follow(ballot Ballot) {
	if ballot != n.ballot {
		*n = notice{ballot: ballot}
	}
}

// extend raises the notice, and marks the newly covered slots of the log as chosen. It skips the slots through after.
func (n *notice) extend(log *slotLog, after, through uint64) {
	for i := max(n.through, after) + 1; i <= min(through, log.last()); i++ {
		if s, _ := log.at(i); s.state == accepted && log.ballot(s.ballot) == n.ballot {
			s.state = chosen
		}
	}
	n.through = max(n.through, through)
}

// hear notes that all slots through the given slot are chosen, according to the leader of a ballot.
func (c *Core) hear(from coterie.NodeID, ballot Ballot, through uint64) {
	c.told.follow(ballot)
	c.told.extend(&c.log, c.chosen, through)
	c.advance()
	if through > c.chosen {
		c.lag(from, through)
	}
}

// lag notes that another node knows more chosen slots. The missing slots may still be in flight. The node asks the
// leader for them, or else the first node that reported them, until that node falls silent.
func (c *Core) lag(from coterie.NodeID, through uint64) {
	if !c.learning() {
		c.behind.due, c.behind.wait = c.now+c.cfg.HeartbeatInterval/4, c.cfg.HeartbeatInterval
	}
	if !c.learning() || from == c.leader || c.now >= c.behind.heard+c.cfg.ElectionTimeout {
		c.behind.from, c.behind.heard = from, c.now
	}
	c.behind.through = max(c.behind.through, through)
}

// learning reports whether this node is asking for something that is missing.
func (c *Core) learning() bool { return c.behind.due != never && c.behind.through > c.chosen }

// tickLearner asks for missing slots, and releases the snapshots that no node asks for any more.
func (c *Core) tickLearner() {
	if b := &c.behind; c.now >= b.due {
		if b.left > 0 { // the answers are lost, or the link is slower than it seemed
			b.burst, b.wait = b.burst/2, min(2*b.wait, 2*c.cfg.ElectionTimeout)
		}
		c.learn()
	}
	c.server.expire(c.now, &c.out)
	c.tendSpool()
}

// learn asks for the first slots that are missing, or for the rest of a snapshot.
func (c *Core) learn() {
	b := &c.behind
	switch {
	case b.through <= c.chosen:
		b.due = never
		return
	case c.recv.base.slot > c.chosen:
		c.fetch()
		return
	case c.applyLags(): // a rare question keeps the log at the other node
		b.burst, b.left, b.paused = 1, 0, true
		if b.due = b.asked + c.cfg.ElectionTimeout; c.now < b.due {
			return
		}
	}
	b.burst = max(b.burst, 1)
	if g, _ := c.peers.Find(b.from); g.Version == 0 {
		b.burst = 1 // nodes of release 1 do not look at the offset
	}
	b.left, b.asked, b.due = b.burst, c.now, c.now+b.wait
	c.metrics.Learns++
	c.send(b.from, &message{kind: kindLearn, ballot: c.promised, first: c.chosen + 1, offset: uint64(b.burst - 1)})
}

// handleLearn answers with values that are chosen, or a piece of the snapshot in their place.
func (c *Core) handleLearn(from coterie.NodeID, m *message) {
	switch {
	case m.first > c.chosen || from == c.cfg.ID:
	case m.first > c.logStart():
		burst := uint64(1)
		if m.start == 0 {
			burst = min(m.offset+1, maxBurst)
		}
		c.notePupil(from, m.first-1, 0, "")
		c.teach(from, m.first, burst)
	default:
		c.serve(from, m.start, int64(m.offset))
	}
}

// handleChosen learns a run of chosen values, and asks for the next.
func (c *Core) handleChosen(from coterie.NodeID, m *message, payload []byte) {
	last := m.first + uint64(m.count) - 1
	if last <= c.chosen || m.count == 0 {
		return // the run brings nothing new
	}
	if m.first > c.chosen+1 {
		if from == c.behind.from { // the answer before it is late or lost
			c.behind.due = min(c.behind.due, c.now+c.cfg.HeartbeatInterval/4)
		}
		return
	}
	if c.deposedBy(m) {
		c.becomeFollower("")
	}
	for i := range m.entries {
		if n := m.first + uint64(i); n > c.chosen {
			v := m.value(i)
			c.learnValue(n, &v)
		}
	}
	c.save(payload, last)
	c.metrics.Learned += last - c.chosen
	c.book.source = from
	c.advance()
	if m.chosen > c.chosen {
		c.lag(from, m.chosen)
	}
	if c.behind.through > c.chosen {
		c.paceQuestions(from, m.chosen)
	}
}

// paceQuestions asks the next question when all answers to the last one have come, which end with the slot that the other node knows
// through. A question asks for so many answers that they come within a small part of an election timeout: more would
// delay the leader's heartbeats.
func (c *Core) paceQuestions(from coterie.NodeID, through uint64) {
	b := &c.behind
	if from == b.from && !c.recv.Writing() {
		c.recv.end() // the other node has the values: no snapshot is needed
	}
	took := c.now - b.asked
	b.from, b.heard = from, c.now
	b.wait = min(max(2*took, c.cfg.HeartbeatInterval), 2*c.cfg.ElectionTimeout)
	b.due = c.now + b.wait
	if b.left--; b.left > 0 && c.chosen < through {
		return
	}
	switch {
	case took < c.cfg.ElectionTimeout/4:
		b.burst = min(2*b.burst, maxBurst)
	case took > c.cfg.ElectionTimeout/2:
		b.burst /= 2
	}
	c.learn()
}

// applyLags reports whether so many chosen values wait for the state machine that the node should fetch no more.
func (c *Core) applyLags() bool {
	return c.delivery.emitted < c.chosen && c.delivery.pending > c.cfg.MaxPendingBytes
}

// deposedBy reports whether a slot has another chosen value than this leader has proposed there. Only a higher ballot
// can cause that. If this node led on, its next message would say that the slot is chosen. Nodes that have accepted its
// proposal would then take the proposal for the chosen value.
func (c *Core) deposedBy(m *message) bool {
	for i := range m.entries {
		n := m.first + uint64(i)
		if c.lead == nil || n >= c.lead.next {
			return false
		}
		if s, _ := c.log.get(n); s != nil && s.state == accepted && c.log.ballot(s.origin) != m.meta(i).origin {
			return true
		}
	}
	return false
}

// learnValue makes a slot chosen. If this node had accepted the same value, the slot keeps the ballot of that
// acceptance.
func (c *Core) learnValue(i uint64, v *value) {
	v.state = chosen
	if s, _ := c.log.get(i); s != nil && s.state == accepted && c.log.ballot(s.origin) == v.origin {
		v.ballot = c.log.ballot(s.ballot)
	}
	c.put(i, v)
}
