package raft

import (
	"fmt"

	"github.com/coterie-go/coterie/consensus"
)

// mark says which record, by number, was the first of those that took the log to last.
type mark struct {
	number, last uint64
}

// save appends a record that takes the log to last.
func (c *Core) save(record []byte, last uint64) {
	c.out.Save(record)
	c.saves++
	c.addMark(last)
}

// maxMarks bounds the marks. Half as many say nearly as well which records can go.
const maxMarks = 4096

func (c *Core) addMark(last uint64) {
	if len(c.marks) == maxMarks {
		for i := range maxMarks / 2 {
			c.marks[i] = mark{c.marks[2*i].number, c.marks[2*i+1].last}
		}
		c.marks = c.marks[:maxMarks/2]
	}
	c.marks = append(c.marks, mark{c.saves, last})
}

// saveState makes term and vote durable, both or neither.
func (c *Core) saveState() {
	m := message{kind: kindState, term: c.term, vote: c.vote}
	c.out.Save(m.encode(nil))
	c.saves++
	c.dirty = false
}

// saveBase makes the base of the log durable and releases the records that are not needed any more. These are the
// records before the first record with an entry after the log's start. Term and vote are in the base, so that it can be
// the oldest record.
func (c *Core) saveBase() {
	m := message{
		kind: kindBase, term: c.term, vote: c.vote, index: c.base.index, at: c.base.term,
		members: c.base.members, snap: c.base.snapshot,
	}
	if c.folder.Starts > 0 {
		m.modern, m.group, m.folder = true, c.group(), &c.folder
	}
	c.out.Save(m.encode(nil))
	c.saves++
	c.dirty = false
	n, needless := 0, min(c.log.start, c.base.index)
	for n < len(c.marks) && c.marks[n].last <= needless {
		n++
	}
	if needless == c.log.last() {
		n = len(c.marks)
	}
	c.marks = append([]mark(nil), c.marks[n:]...)
	oldest := c.saves
	if len(c.marks) > 0 {
		oldest = c.marks[0].number
	}
	c.out.Keep(int(c.saves - oldest + 1))
}

// Replay takes back one record. The first record may come from the middle of a history: its entries then begin a new
// log.
func (c *Core) Replay(record []byte) error {
	var m message
	if err := m.decode(record); err != nil {
		return fmt.Errorf("record %d: %w", c.saves+1, err)
	}
	var err error
	switch m.kind {
	case kindState:
		c.term, c.vote = m.term, m.vote
	case kindAppend:
		err = c.replayAppend(&m)
	case kindBase:
		err = c.replayBase(&m)
	default:
		err = m.wrong("is no record")
	}
	if err != nil {
		return fmt.Errorf("record %d: %w", c.saves+1, err)
	}
	c.saves++
	if m.kind == kindAppend {
		c.addMark(c.log.last())
	}
	return nil
}

// replayAppend repeats what take did: the log of that time ended with the record's entries.
func (c *Core) replayAppend(m *message) error {
	entries := make([]consensus.Entry, m.count)
	if err := m.readEntries(entries); err != nil {
		return err
	}
	if m.index > c.log.last() || m.index < c.log.start {
		// The entries between were in records that are forgotten, because a base further on takes their place. If there
		// is none, boot finds that out.
		c.log.reset(m.index, m.at)
	}
	c.replayCut(m.index)
	for i := range entries {
		if e := &entries[i]; e.Internal && len(e.Command) > 0 {
			members, err := decodeMembership(e.Command)
			if err != nil {
				return err
			}
			c.push(configuration{m.index + 1 + uint64(i), members})
		}
	}
	copy(c.log.room(len(entries)), entries)
	c.log.extend(len(entries))
	if m.term > c.term {
		c.term, c.vote = m.term, ""
	}
	c.replayConf()
	return nil
}

// replayBase repeats a compaction or an installation: the log goes on behind the snapshot if it agrees with it.
func (c *Core) replayBase(m *message) error {
	if m.term < m.at || len(m.members.Members) > 0 && len(m.members.Voters()) == 0 {
		return m.wrong("makes no sense")
	}
	c.term, c.vote = m.term, m.vote
	c.base = base{m.index, m.at, m.members, m.snap, true}
	if m.folder != nil {
		if err := m.folder.memory.Check(c.cfg.ID); err != nil {
			return err
		}
		c.folder = *m.folder
	}
	if m.index >= c.log.start && !c.log.matches(m.index, m.at) {
		c.log.reset(m.index, m.at)
		c.confs = nil
	}
	for len(c.confs) > 0 && c.confs[0].index <= m.index {
		c.confs = c.confs[1:]
	}
	c.replayConf()
	return nil
}

// dropHollowTail cuts the replayed log before the base if it has entries without commands, so that no follower gets them. The
// node may have received them as a witness. The configuration that says so can be in a record that the journal has already released.
func (c *Core) dropHollowTail() {
	for i := c.base.index; i > c.log.start; i-- {
		if e := c.log.at(i); !e.Internal && len(e.Command) == 0 {
			c.log.compact(c.base.index)
			return
		}
	}
}

func (c *Core) replayCut(last uint64) {
	c.log.truncate(last)
	for len(c.confs) > 0 && c.confs[len(c.confs)-1].index > last {
		c.confs = c.confs[:len(c.confs)-1]
	}
}

func (c *Core) replayConf() {
	c.conf = configuration{c.base.index, c.base.members}
	if n := len(c.confs); n > 0 {
		c.conf = c.confs[n-1]
	}
}
