package paxos

import (
	"github.com/coterie-go/coterie"
)

// ack is the one answer to the leader for all Accepts of a batch.
type ack struct {
	due    bool
	ballot Ballot
	round  uint64
	spans  []span
}

// promise raises the promised ballot. The batch saves the promise before any answer leaves.
func (c *Core) promise(ballot Ballot) {
	c.promised, c.records.promiseUnsaved = ballot, true
	c.timer.reported = 0
	if c.cfg.driven {
		c.timer.fruitless++
	}
}

// handleAccept is phase 2b: the acceptor accepts unless it has promised a higher ballot.
func (c *Core) handleAccept(from coterie.NodeID, m *message, payload []byte) {
	if m.ballot.Less(c.promised) {
		c.refuse(from)
		return
	}
	if c.promised.Less(m.ballot) {
		c.promise(m.ballot)
		c.becomeFollower(from)
	}
	c.heardLeader(from)
	if c.folder.unsure {
		c.hear(from, m.ballot, m.chosen) // an unsure node only learns
		return
	}
	if !c.ack.due || c.ack.ballot != m.ballot {
		c.ack = ack{due: true, ballot: m.ballot, spans: c.ack.spans[:0]}
	}
	c.ack.round = max(c.ack.round, m.round)
	if m.count > 0 {
		c.acceptRun(m, payload)
	}
	c.hear(from, m.ballot, m.chosen)
}

// acceptRun accepts a run of slots. It ignores a run that lies too far ahead, as if the message were lost, so that a
// node that is far behind holds no more than the others. So does a node whose state machine lags.
// It also ignores a run of a deposed leader that contradicts a
// chosen value.
func (c *Core) acceptRun(m *message, payload []byte) {
	last := m.first + uint64(m.count) - 1
	if last > c.chosen+2*uint64(c.cfg.Alpha) || c.applyLags() {
		return
	}
	news := m.first == c.log.last()+1 && len(m.metas) == 0
	if news {
		c.log.extend(m.entries, c.log.era(m.ballot))
		for i := range m.entries {
			c.delivery.pending += len(m.entries[i].Command)
		}
		for i := m.first; i <= last && c.told.covers(i, m.ballot); i++ {
			s, _ := c.log.at(i)
			s.state = chosen
		}
	} else {
		var ok bool
		if news, ok = c.acceptOver(m); !ok {
			return
		}
	}
	if news {
		for i := range m.entries {
			if e := &m.entries[i]; e.Internal {
				c.retireDisks(m.first+uint64(i), e.Command)
			}
		}
		c.save(payload, last)
		if m.ballot == c.promised {
			c.records.promiseUnsaved = false // this record holds the promise too
		}
	}
	if n := len(c.ack.spans); n > 0 && c.ack.spans[n-1].last+1 == m.first {
		c.ack.spans[n-1].last = last
		return
	}
	c.ack.spans = append(c.ack.spans, span{m.first, last})
}

// acceptOver accepts a run of slots that may already hold values.
func (c *Core) acceptOver(m *message) (news, ok bool) {
	of := c.log.era(m.ballot)
	for i := range m.entries {
		n := m.first + uint64(i)
		s, _ := c.log.get(n)
		if s == nil {
			news = news || n > c.log.last()
			continue
		}
		if s.state == chosen && c.log.ballot(s.origin) != m.meta(i).origin {
			return false, false
		}
		news = news || s.state == empty || s.ballot != of
	}
	for i := range m.entries {
		if n := m.first + uint64(i); news && n > c.log.start {
			v := m.value(i)
			c.put(n, &v)
		}
	}
	return news, true
}

// put stores an accepted or chosen value in a slot after the log's start.
func (c *Core) put(i uint64, v *value) {
	c.log.grow(i)
	s, e := c.log.at(i)
	s.votes = 0
	if s.state == chosen {
		s.ballot = c.log.era(v.ballot) // its value stays
		return
	}
	if origin := c.log.era(v.origin); s.state == empty || s.origin != origin {
		if e.ID != 0 {
			// Another value was proposed in its place. A later ballot may still come back to it.
			c.reject(e.ID, coterie.ErrUnknownOutcome)
		}
		c.delivery.pending += len(v.entry.Command) - len(e.Command)
		*e = v.entry
		s.origin = origin
	}
	s.state, s.ballot = v.state, c.log.era(v.ballot)
	if c.told.covers(i, v.ballot) {
		s.state = chosen
	}
}

// flushAck answers the leader at the end of a batch, when all that was accepted is being saved.
func (c *Core) flushAck() {
	if !c.ack.due {
		return
	}
	c.ack.due = false
	if c.ack.ballot == c.promised {
		c.send(c.ack.ballot.Node, &message{kind: kindAccepted, ballot: c.ack.ballot, round: c.ack.round, chosen: c.chosen, spans: c.ack.spans})
	}
}
