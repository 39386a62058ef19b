package paxos

import (
	"fmt"

	"github.com/coterie-go/coterie"
)

// records numbers the records of the journal, and knows which of them are still needed.
// The marks are sorted by number, and the first mark is a base.
type records struct {
	count          uint64 // the records so far, replayed or saved
	marks          []mark
	promiseUnsaved bool // no record holds Core.promised yet
}

// mark describes a record that holds slots or a base.
type mark struct {
	number uint64
	last   uint64 // the last slot in the record
	base   bool
}

// save adds a record to the journal.
func (r *records) save(out *coterie.Outbox, record []byte) {
	out.Save(record)
	r.count++
}

// markSlots notes that the newest record holds slots through last.
func (r *records) markSlots(last uint64) {
	r.marks = append(r.marks, mark{number: r.count, last: last})
}

// markBase notes that the newest record is a base.
func (r *records) markBase() { r.marks = append(r.marks, mark{number: r.count, base: true}) }

// release truncates the journal, and keeps the records with slots after start. The oldest kept record is a base, which needs
// no record before it. Slots come in any order, so only a base says where the log starts.
func (r *records) release(out *coterie.Outbox, start uint64) {
	oldest := len(r.marks) - 1
	for i, k := range r.marks {
		if !k.base && k.last > start {
			oldest = i
			break
		}
	}
	for !r.marks[oldest].base {
		if oldest == 0 {
			return // unreachable: the first mark is a base
		}
		oldest--
	}
	r.marks = append([]mark(nil), r.marks[oldest:]...)
	out.Keep(int(r.count - r.marks[0].number + 1))
}

// save makes a record of a message that holds slots.
func (c *Core) save(record []byte, last uint64) {
	c.records.save(&c.out, record)
	c.records.markSlots(last)
}

// saveState makes the promise durable, and the slot through which all slots are chosen.
func (c *Core) saveState() {
	m := message{kind: kindState, group: c.folder.Group, ballot: c.promised, chosen: c.chosen}
	c.records.save(&c.out, m.encode(nil))
	c.records.promiseUnsaved = false
}

// saveBase makes the base of the log durable, and releases the records that are not needed any more.
func (c *Core) saveBase() {
	m := message{
		kind: kindBase, group: c.folder.Group, ballot: c.promised, start: c.log.start, chosen: c.base.slot, confs: c.savedConfs(c.base.slot),
		snap: c.base.snapshot,
	}
	c.records.save(&c.out, m.encode(nil))
	c.records.promiseUnsaved = false
	c.records.markBase()
	c.saveFolder() // the former record of the folder precedes the base, and may be released
	c.records.release(&c.out, c.log.start)
}

// savedConfs returns the configurations that the slots through the given one contain, beginning with the configuration
// that decides on the next slot.
func (c *Core) savedConfs(slot uint64) []savedConf {
	var confs []savedConf
	for i, conf := range c.confs {
		if i > 0 && conf.from > slot+uint64(c.cfg.Alpha) {
			break
		}
		if i+1 < len(c.confs) && c.confs[i+1].from <= slot+1 {
			continue
		}
		confs = append(confs, savedConf{conf.from, conf.members})
	}
	return confs
}

func (c *Core) restoreConfs(saved []savedConf) ([]*configuration, error) {
	var confs []*configuration
	for i, s := range saved {
		conf, err := newConfiguration(s.from, s.members, c.cfg.Quorums)
		if err != nil {
			return nil, fmt.Errorf("paxos: configuration from slot %d: %w", s.from, err)
		}
		if i > 0 && s.from < saved[i-1].from {
			return nil, fmt.Errorf("paxos: configuration from slot %d after one from slot %d", s.from, saved[i-1].from)
		}
		confs = append(confs, conf)
	}
	if len(confs) == 0 {
		return nil, fmt.Errorf("paxos: no configuration")
	}
	return confs, nil
}

// Replay restores one record. The first base replaces the history of the records before it.
func (c *Core) Replay(record []byte) error {
	var m message
	err := m.decode(record, c.promised)
	if err == nil {
		err = c.replay(&m)
	}
	if err != nil {
		return fmt.Errorf("record %d: %w", c.records.count+1, err)
	}
	return nil
}

func (c *Core) replay(m *message) error {
	switch m.kind {
	case kindAccept, kindChosen:
		if err := m.readValues(); err != nil {
			return err
		}
		if m.count == 0 {
			return m.wrong("is a record without slots")
		}
		if m.kind == kindChosen && m.chosen == 0 { // see noteAlpha
			if err := c.checkAlpha(m.round); err != nil {
				return err
			}
		}
	case kindBase:
		confs, err := c.restoreConfs(m.confs)
		if err != nil {
			return err
		}
		c.promised = m.ballot
		c.base = base{slot: m.chosen, snapshot: m.snap, known: true}
		c.confs = confs
		if m.group != 0 && c.folder.Group != 0 && m.group != c.folder.Group { // a recovery; a crash may have cut off its next record
			c.folder.Group, c.folder.unsure = m.group, false
		}
		c.log.compact(m.start)
	case kindState:
		if c.base.known {
			c.promised = m.ballot
			c.replayChosen(m.chosen)
		}
	case kindFolder:
		if err := c.replayFolder(m.folder); err != nil {
			return err
		}
	default:
		return m.wrong("is no record")
	}
	c.records.count++
	switch {
	case !c.base.known:
	case m.kind == kindBase:
		c.records.markBase()
	case m.kind == kindAccept, m.kind == kindChosen:
		c.replayRun(m)
	}
	return nil
}

// replayRun repeats the effect of acceptRun, accept or handleChosen, and marks the slots that the message reports as
// chosen.
func (c *Core) replayRun(m *message) {
	last := m.first + uint64(m.count) - 1
	c.records.markSlots(last)
	if m.kind == kindAccept {
		if c.promised.Less(m.ballot) {
			c.promised = m.ballot
		}
		c.told.follow(m.ballot)
	}
	if far := 2 * uint64(c.cfg.Alpha); m.first > c.log.last()+1+far {
		// A node holds no slot so far beyond what it knows to be chosen: the records of those between are gone because
		// a base further on takes their place. If there is none, boot finds that out.
		c.log.compact(m.first - 1 - far)
	}
	for i := range m.entries {
		n := m.first + uint64(i)
		if n <= c.log.start {
			continue
		}
		v := m.value(i)
		if m.kind == kindChosen {
			c.learnValue(n, &v)
		} else {
			c.put(n, &v)
		}
	}
	if m.kind == kindAccept {
		c.told.extend(&c.log, c.log.start, m.chosen)
	}
}

// replayChosen marks the slots that were chosen when the state was saved. The earlier records hold their values. No
// other record marks the last slots of a ballot, because heartbeats are not saved.
func (c *Core) replayChosen(through uint64) {
	for i := max(c.chosen, c.log.start) + 1; i <= min(through, c.log.last()); i++ {
		if s, _ := c.log.at(i); s.state == accepted {
			s.state = chosen
		}
	}
	c.chosen = through // the next record continues here; boot counts again
}

// trimReplayed cuts the head of the log through the last slot before the base that is not marked as chosen. All these
// slots are chosen, but the remaining records may lack their values.
func (c *Core) trimReplayed() {
	start := c.log.start
	for i := start + 1; i <= min(c.base.slot, c.log.last()); i++ {
		if s, _ := c.log.at(i); s.state != chosen {
			start = i
		}
	}
	if c.log.last() < c.base.slot {
		start = c.base.slot
	}
	c.log.compact(start)
}
