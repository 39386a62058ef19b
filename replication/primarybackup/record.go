package primarybackup

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
)

// span is a record of entries: its number, and the index of its last entry.
type span struct{ number, last uint64 }

func (c *Core) save(record []byte) {
	c.out.Save(record)
	c.saves++
}

// saveEntries saves an append whose entries, or some of them, are new.
func (c *Core) saveEntries(record []byte, last uint64) {
	c.save(record)
	c.marks = append(c.marks, span{c.saves, last})
}

// saveState makes the node's promises durable.
func (c *Core) saveState() {
	m := message{kind: kindState, term: c.term, start: c.start, sealed: c.sealed, view: c.view, pending: c.asked}
	c.save(c.record(&m))
}

// saveBase makes a snapshot the beginning of the journal. Records before it that have entries after the snapshot are
// still needed, and the others may be dropped. The base says how far the log goes: entries that the journal has
// beyond are no part of it. A snapshot that is older than the one before brings its entries along, because the journal
// has dropped them.
func (c *Core) saveBase(older bool) {
	through := c.log.last()
	if c.lead != nil {
		through = c.lead.saved
	}
	m := message{
		kind: kindBase, term: c.term, start: c.start, sealed: c.sealed, view: c.view, pending: c.asked, meta: c.meta, index: through,
	}
	if older {
		m.entries = c.log.slice(c.meta.Index, through)
		c.marks = nil
	}
	c.save(c.record(&m))
	oldest := c.saves
	if len(m.entries) > 0 {
		c.marks = append(c.marks, span{c.saves, through})
	}
	c.saveFolder()
	n := 0
	for n < len(c.marks) && (c.marks[n].last <= c.meta.Index || through == c.meta.Index) {
		n++
	}
	c.marks = append([]span(nil), c.marks[n:]...)
	if len(c.marks) > 0 {
		oldest = c.marks[0].number
	}
	c.out.Keep(int(c.saves - oldest + 1))
}

// Replay takes back a record. The journal may begin in the middle of a history. Entries and bases may then lack their
// predecessors, until a base comes that does not.
func (c *Core) Replay(record []byte) error {
	c.saves++
	if isFolder(record) {
		return c.replayFolder(record)
	}
	m, err := decode(record)
	if err != nil {
		return err
	}
	switch m.kind {
	case kindBase:
		c.replayBase(&m)
	case kindState:
		c.replayState(&m)
	case kindAppend:
		if c.saves == 1 || m.index > c.log.last() || c.torn && m.index < c.log.start {
			c.torn = true
			c.log.reset(m.index, m.at)
		}
		if c.merge(m.index, m.entries) {
			c.marks = append(c.marks, span{c.saves, m.index + uint64(len(m.entries))})
		}
	default:
		return fmt.Errorf("primarybackup: record of kind %d: %w", m.kind, wire.ErrMalformed)
	}
	return nil
}

func (c *Core) replayBase(m *message) {
	t, ok := c.log.term(m.meta.Index)
	switch {
	case len(m.entries) > 0:
		c.log.reset(m.meta.Index, m.meta.Term)
		c.merge(m.meta.Index, m.entries)
		c.torn = false
		c.marks = []span{{c.saves, c.log.last()}}
	case ok && t == m.meta.Term:
		c.log.truncate(min(max(m.index, m.meta.Index), c.log.last()))
		c.log.compact(m.meta.Index)
		c.torn = c.log.last() < m.index
	case c.torn && c.log.start > m.meta.Index && m.index > m.meta.Index:
		// The records after this base are partly dropped, so that there is another, later base.
		c.log.truncate(min(max(m.index, c.log.start), c.log.last()))
	default:
		c.log.reset(m.meta.Index, m.meta.Term)
		c.torn = c.log.last() < m.index
	}
	c.meta = m.meta
	c.committed, c.emitted, c.applied = m.meta.Index, m.meta.Index, m.meta.Index
	c.clock = max(c.clock, m.meta.Time)
	c.replayState(m)
}

func (c *Core) replayState(m *message) {
	c.term, c.view, c.start, c.sealed, c.asked = m.term, m.view, m.start, m.sealed, m.pending
}
