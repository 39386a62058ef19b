package raft

import (
	"fmt"

	"github.com/coterie-go/coterie/consensus"
)

// journal numbers the records of a node, and knows which records hold which entries. From that it tells how many records a
// restart needs. The marks ascend by number.
type journal struct {
	records uint64 // the number of records so far, replayed or saved
	marks   []mark // the records that hold entries, oldest first
	dirty   bool   // the term or the vote is in no record yet
}

// mark stands for consecutive records with entries: number is the first record, and last is the end of the log after them.
type mark struct {
	number, last uint64
}

// maxMarks bounds the marks. Half as many say nearly as well which records can go.
const maxMarks = 4096

// addEntries counts a record after which the log ends at last.
func (j *journal) addEntries(last uint64) {
	j.records++
	if len(j.marks) == maxMarks {
		for i := range maxMarks / 2 {
			j.marks[i] = mark{j.marks[2*i].number, j.marks[2*i+1].last}
		}
		j.marks = j.marks[:maxMarks/2]
	}
	j.marks = append(j.marks, mark{j.records, last})
}

// addState counts a record that holds the term and the vote.
func (j *journal) addState() {
	j.records++
	j.dirty = false
}

// release gives up the records of the entries through needless, in a log that ends at last. It returns how many of the newest
// records must stay, at least one.
func (j *journal) release(needless, last uint64) (keep int) {
	n := 0
	for n < len(j.marks) && (j.marks[n].last <= needless || needless == last) {
		n++
	}
	j.marks = append([]mark(nil), j.marks[n:]...)
	if len(j.marks) == 0 {
		return 1
	}
	return int(j.records - j.marks[0].number + 1)
}

// save appends a record after which the log ends at last.
func (c *Core) save(record []byte, last uint64) {
	c.out.Save(record)
	c.journal.addEntries(last)
}

// saveState makes term and vote durable, both or neither.
func (c *Core) saveState() {
	m := message{kind: kindState, term: c.term, vote: c.vote}
	c.out.Save(m.encode(nil))
	c.journal.addState()
}

// saveBase makes the base of the log durable and releases the records that are not needed any more. These are the
// records before the first record with an entry after the log's start. Term and vote are in the base, so that it can be
// the oldest record.
func (c *Core) saveBase() {
	m := message{
		kind: kindBase, term: c.term, vote: c.vote, index: c.base.index, at: c.base.term,
		members: c.base.members, snap: c.base.snapshot,
	}
	if c.ident.folder.Starts > 0 {
		m.modern, m.group, m.folder = true, c.group(), &c.ident.folder
	}
	c.out.Save(m.encode(nil))
	c.journal.addState()
	c.out.Keep(c.journal.release(min(c.log.start, c.base.index), c.log.last()))
}

// Replay takes back one record. The first record may come from the middle of a history: its entries then begin a new
// log.
func (c *Core) Replay(record []byte) error {
	var m message
	if err := m.decode(record); err != nil {
		return fmt.Errorf("record %d: %w", c.journal.records+1, err)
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
		return fmt.Errorf("record %d: %w", c.journal.records+1, err)
	}
	if m.kind == kindAppend {
		c.journal.addEntries(c.log.last())
	} else {
		c.journal.addState()
	}
	return nil
}

// replayAppend repeats what storeEntries did: the log of that time ended with the record's entries.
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
	c.log.truncate(m.index)
	c.conf.truncate(m.index)
	for i := range entries {
		if e := &entries[i]; e.Internal && len(e.Command) > 0 {
			members, err := decodeMembership(e.Command)
			if err != nil {
				return err
			}
			c.conf.push(&c.base, configuration{m.index + 1 + uint64(i), members})
		}
	}
	copy(c.log.room(len(entries)), entries)
	c.log.extend(len(entries))
	if m.term > c.term {
		c.term, c.vote = m.term, ""
	}
	c.conf.useNewest(&c.base)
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
		c.ident.folder = *m.folder
	}
	if m.index >= c.log.start && !c.log.matches(m.index, m.at) {
		c.log.reset(m.index, m.at)
		c.conf.logged = nil
	}
	c.conf.compact(m.index)
	c.conf.useNewest(&c.base)
	return nil
}

// dropUnfitTail cuts the replayed log before the base if no follower must get these entries. Such a follower gets the snapshot.
//   - An entry may lack its command, because the node received it as a witness. The configuration that says so can be in a
//     record that the journal has already released.
//   - A former kv.Config.Validate may have judged the entries. A follower that was down would judge them by the new one, and
//     lose a write that the snapshot has.
func (c *Core) dropUnfitTail() {
	for i := c.base.index; i > c.log.start; i-- {
		e := c.log.at(i)
		stripped := !e.Internal && len(e.Command) == 0
		if stripped || c.cfg.revalidated {
			c.log.compact(c.base.index)
			return
		}
	}
}
