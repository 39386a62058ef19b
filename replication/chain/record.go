package chain

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// state is the record that replaces all earlier ones: the state of the node, and the beginning of its history.
func (c *Core) state() *message {
	c.lease.savedHold = c.lease.hold.After(c.now)
	return &message{
		kind: kindState, node: c.cfg.ID, boot: c.boot, view: c.view, joined: c.joined, waits: c.lease.savedHold,
		seq: c.hist.base, at: c.hist.baseTerm, time: c.time, snapshot: c.snapshots.current, committed: c.hist.last(),
	}
}

// Replay takes back one record. A State replaces the known state but continues the history; an Update appends to the
// history. A journal may begin before the records that it was asked to keep. Then entries are missing until a State
// comes that begins behind them. Any other record that cannot follow the one before is an error.
func (c *Core) Replay(record []byte) error {
	c.journal.records++
	if isDirectory(record) {
		return c.replayDirectory(record)
	}
	m, err := decode(record, c.known)
	switch {
	case err != nil:
	case m.kind == kindState && m.node != c.cfg.ID:
		return fmt.Errorf("chain: the journal belongs to %q, not to %q", m.node, c.cfg.ID)
	case m.kind == kindState && c.follows(&m):
		if c.replayState(&m); c.identity.replayed != nil {
			c.identity.replayed(c.view.clone())
		}
	case m.kind == kindUpdate && (c.boot == 0 || c.journal.torn || m.seq > c.hist.last()):
		if t, ok := c.hist.termAt(m.seq); !ok || t != m.at || !c.journal.torn {
			c.hist, c.journal.torn = history{base: m.seq, baseTerm: m.at}, true
			c.journal.marks, c.committed = nil, m.seq
		}
		c.replayUpdate(&m)
	case m.kind == kindUpdate && c.continues(&m):
		c.replayUpdate(&m)
	default:
		err = fmt.Errorf("%v of %d after %d to %d: %w", m.kind, m.seq, c.hist.base, c.hist.last(), wire.ErrMalformed)
	}
	if err != nil {
		return fmt.Errorf("chain: record: %w", err)
	}
	return nil
}

// follows reports whether a State can follow the replayed records: no field of it ever goes back.
func (c *Core) follows(m *message) bool {
	if m.boot == 0 || newestTerm(m.view, m.node, m.boot).before(m.at) {
		return false
	}
	return c.boot == 0 || m.boot >= c.boot && (m.seq >= c.hist.base || c.journal.torn) &&
		(m.view.Epoch > c.view.Epoch || m.view.Equal(c.view))
}

// continues reports whether an Update stands behind an entry of this history, in a term that can be there.
func (c *Core) continues(m *message) bool {
	t, ok := c.hist.termAt(m.seq)
	return ok && t == m.at && !newestTerm(c.view, c.cfg.ID, c.boot).before(m.wrote)
}

// newestTerm is the newest term that a node's entries can have. It has the view's epoch, and at the head the head's boot.
func newestTerm(v View, id coterie.NodeID, boot uint64) term {
	if v.Head() == id {
		return term{v.Epoch, boot}
	}
	return term{v.Epoch, never}
}

func (c *Core) replayState(m *message) {
	c.boot, c.lease.savedHold, c.snapshots.current, c.time = m.boot, m.waits, m.snapshot, max(c.time, m.time)
	// A State that a later checkpoint has replaced can stand among the kept records, while its first entries are gone. The later
	// State needs the replayed entries, so they stay.
	replaced := c.journal.torn && m.group != 0 && m.seq < c.hist.base && m.committed == c.hist.last()
	if !replaced {
		c.replayBase(m)
	}
	c.joined = m.joined
	c.enter(m.view)
	c.regroup(false)
	c.count()
}

// replayBase lets the history begin where a State says.
func (c *Core) replayBase(m *message) {
	if t, ok := c.hist.termAt(m.seq); ok && t == m.at {
		c.hist.trim(m.seq) // the entries behind it stay
	} else {
		c.hist = history{base: m.seq, baseTerm: m.at}
	}
	if c.journal.torn {
		c.committed = 0 // it was of entries whose beginning was missing
	}
	c.journal.torn = m.group != 0 && c.hist.last() != m.committed // else the checkpoint repeats what is missing
	c.committed = max(c.committed, m.seq)
}

func (c *Core) replayUpdate(m *message) {
	// A checkpoint repeats entries, and may be torn. Entries behind the repeated ones stay, unless they are of another
	// history.
	for i := range m.entries {
		seq := m.seq + uint64(i)
		if t, ok := c.hist.termAt(seq + 1); !ok || t != m.wrote {
			c.hist.truncate(seq)
			c.hist.append(m.entries[i:]...)
			c.journal.mark(m.seq)
			break
		}
	}
	c.time = max(c.time, m.time)
	c.count()
}

// count counts the part of the history that is not known to be committed.
func (c *Core) count() {
	c.sent = c.hist.size(c.committed, c.hist.last())
}

// checkpoint saves where the history begins, and releases the records that have no entries behind that.
func (c *Core) checkpoint() {
	if c.identity.directory.Group == 0 || c.hist.count > 0 && len(c.journal.marks) == 0 {
		c.repeatAll()
		return
	}
	c.save(c.encode(c.state()))
	state := c.journal.records
	c.saveDirectory()
	c.out.Keep(c.journal.release(&c.hist, state))
}

// repeatAll saves the state and repeats all entries behind it. A State that names no chain cannot show that entries are missing.
func (c *Core) repeatAll() {
	c.save(c.encode(c.state()))
	c.saveDirectory()
	records := 2
	c.journal.marks = nil
	for prev := c.hist.base; prev < c.hist.last(); {
		m := c.update(prev, false)
		m.entries = c.run(prev, c.hist.last(), maxMessageBytes)
		m.wrote, m.time = m.entries[0].term, m.entries[0].Time
		if m.term.before(m.wrote) {
			m.term = m.wrote
		}
		c.save(c.encode(&m))
		c.journal.mark(prev)
		records++
		prev += uint64(len(m.entries))
	}
	c.out.Keep(records)
}

// run returns entries after prev, up to another, that one Update can hold. They have one term and time, and at most so
// many bytes, unless the first one alone is longer.
func (c *Core) run(prev, upTo uint64, most int) []Entry {
	n, size := prev, 0
	for n < upTo {
		e, first := c.hist.at(n+1), c.hist.at(prev+1)
		if e.term != first.term || e.Time != first.Time || n > prev && size+e.size() > most {
			break
		}
		size += e.size()
		n++
	}
	return c.hist.between(prev, n)
}
