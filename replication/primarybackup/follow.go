package primarybackup

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// onAppend takes a primary's message: entries, or a heartbeat.
func (c *Core) onAppend(from coterie.NodeID, m *message, payload []byte) error {
	if m.view.Epoch > 0 && (m.view.Epoch != m.term.Epoch || m.view.Primary != from) {
		return fmt.Errorf("%w: view %v", wire.ErrMalformed, m.view)
	}
	if ok, err := c.obeys(from, m.term, &m.view); !ok || err != nil {
		return err
	}
	c.silence.deposed = false
	if m.view.Epoch == 0 || m.commit > c.silence.commit { // see silence.go
		c.silence.primary, c.silence.commit = 0, m.commit
	}
	status, index := c.compare(m)
	if status == diverged && c.forgotten(m) {
		c.send(from, &message{kind: kindForgot, term: m.term})
		return nil
	}
	if status != taken {
		c.diverged = c.diverged || status == diverged
		c.send(from, &message{kind: kindAck, term: m.term, status: status, index: index, rejected: m.index, round: m.round})
		return nil
	}
	index = m.index + uint64(len(m.entries))
	if index > c.log.last() && c.log.bytes(c.applied, c.committed) > 2*c.cfg.MaxUnapplied {
		// The state machine is slow. Entries that are not taken will come again, and their callers wait.
		m.entries, index = nil, m.index
	}
	if c.merge(m.index, m.entries) {
		c.saveEntries(payload, index)
	}
	c.committed = max(c.committed, min(m.commit, index))
	if c.recovery.restarted && index >= m.commit && c.caughtUp() {
		c.recovery = recovery{} // even a copy now has all acknowledged writes
	}
	c.verified = verified{primary: from, start: m.term.Start, index: max(index, c.equalThrough())}
	c.send(from, &message{kind: kindAck, term: m.term, status: taken, index: index, round: m.round})
	return nil
}

// forgotten reports whether the primary lacks entries that it has committed in this same epoch: its disk has returned
// to an earlier moment. A primary that names no group is not told, because it may belong to another group.
func (c *Core) forgotten(m *message) bool {
	t, _ := c.log.term(c.committed)
	return m.group != 0 && t.Epoch == m.term.Epoch
}

// obeys reports whether a message of a primary's term counts, and takes up the term if it is new. A node that speaks
// for an epoch that is over gets a rejection, which fences it.
func (c *Core) obeys(from coterie.NodeID, t Term, v *View) (bool, error) {
	if t.Epoch < c.sealed || t.Epoch < c.view.Epoch {
		c.sendRejection(from)
		return false, nil
	}
	if t.Epoch > c.view.Epoch {
		if v.Epoch == 0 {
			return false, nil // the message that tells of the view was lost, or comes later
		}
		c.setView(v)
	}
	switch {
	case from != c.view.Primary:
		return false, fmt.Errorf("%w: %s is not the primary of %v", wire.ErrMalformed, from, c.view)
	case t.Compare(c.term) < 0:
		return false, nil // sent before the primary's restart
	case t.Compare(c.term) > 0:
		c.term, c.silence.primary = t, 0
		c.giveUp()
		c.diverged = false
		c.saveState()
	}
	if c.silence.primary < primaryDeadAfter { // the appends of a deaf primary must not put off its replacement
		c.heard = c.now
	}
	return true, nil
}

// equalThrough returns the index through which this log is known to be equal to the primary's.
func (c *Core) equalThrough() uint64 {
	if v := &c.verified; v.primary == c.view.Primary && v.start == c.term.Start {
		return v.index
	}
	return 0
}

func (c *Core) sendRejection(to coterie.NodeID) {
	c.send(to, &message{kind: kindRejected, sealed: c.sealed, view: c.view})
}

// compare finds out whether an append fits the log. If it does not, compare returns through which index the two logs
// can be equal.
func (c *Core) compare(m *message) (status, uint64) {
	t, ok := c.log.term(m.index)
	switch {
	case m.index < c.log.start && m.at.Compare(c.log.startTerm) > 0:
		return diverged, c.log.start // terms do not fall along a log: the primary's has something else at start
	case m.index < c.log.start:
		return compacted, c.log.start
	case !ok:
		return gapped, c.log.last()
	case t != m.at:
		if m.index <= c.committed {
			return diverged, c.log.start
		}
		return conflicts, c.commonBefore(m.index, m.at)
	}
	for i := range m.entries {
		index := m.index + uint64(i) + 1
		if index > c.committed {
			break
		}
		if t, _ := c.log.term(index); t != m.entries[i].Term {
			return diverged, c.log.start
		}
	}
	return taken, 0
}

// commonBefore returns the newest index before the given one at which this log can be equal to another log. The other
// log has an entry of the given term at the given index, and no newer terms before. It passes over whole terms, so that
// few questions find the place.
func (c *Core) commonBefore(index uint64, at Term) uint64 {
	conflict, _ := c.log.term(index)
	index--
	for index > c.committed {
		t, _ := c.log.term(index)
		if t != conflict && t.Compare(at) <= 0 {
			break
		}
		index--
	}
	return index
}
