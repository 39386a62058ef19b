package paxos

import "github.com/coterie-go/coterie"

// records numbers the records of the journal, and knows which of them are still needed.
// The marks are sorted by number, and the first mark is a base.
type records struct {
	count          uint64 // the records so far, replayed or saved
	marks          []mark
	promiseUnsaved bool // no record holds the promised ballot yet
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

func (r *records) countReplayed() { r.count++ }

func (r *records) promiseChanged() { r.promiseUnsaved = true }

func (r *records) promiseSaved() { r.promiseUnsaved = false }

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
		// Without this record, a restart would forget an accepted value that may be chosen.
		if !k.base && k.last > start {
			oldest = i
			break
		}
	}
	// The replay skips the slots before the first base, so they would be lost too.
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
func (s *state) save(record []byte, last uint64) {
	s.records.save(&s.out, record)
	s.records.markSlots(last)
}

// saveState makes the promise durable, and the slot through which all slots are chosen.
func (s *state) saveState() {
	m := message{kind: kindState, group: s.outer.group(), ballot: s.promised, chosen: s.chosen}
	s.records.save(&s.out, m.encode(nil))
	s.records.promiseSaved()
}

// saveBase makes the base of the log durable, and releases the records that are not needed any more.
func (s *state) saveBase() {
	m := message{
		kind: kindBase, group: s.outer.group(), ballot: s.promised, start: s.log.start, through: s.base.slot, confs: s.savedConfs(s.base.slot),
		snap: s.base.snapshot,
	}
	s.records.save(&s.out, m.encode(nil))
	s.records.promiseSaved()
	s.records.markBase()
	s.outer.baseSaved()
	s.records.release(&s.out, s.log.start)
}

// replayRecord restores the protocol's share of a record.
// Every record from the first base on takes effect.
// A node that forgot a promise, a vote or the members could help to choose a second value.
func (s *state) replayRecord(m *message) error {
	switch m.kind {
	case kindAccept, kindChosen:
		// The caller has decoded the values.
	case kindBase:
		confs, err := s.restoreConfs(m.confs)
		if err != nil {
			return err
		}
		s.promised = m.ballot
		s.setBase(base{slot: m.through, snapshot: m.snap, known: true}, confs)
		s.log.compact(m.start)
	case kindState:
		if s.base.known {
			s.promised = m.ballot
			s.replayChosen(m.chosen)
		}
	case kindDirectory: // the outer layer has read it
	default:
		// A record that was skipped could hold a promise or a vote, which this node would then break.
		return m.wrong("is not a record")
	}
	s.records.countReplayed()
	switch {
	case !s.base.known:
	case m.kind == kindBase:
		s.records.markBase()
	case m.kind == kindAccept, m.kind == kindChosen:
		s.replayRun(m)
	}
	return nil
}

// replayRun repeats the effect of acceptRun, sendAccepts or handleChosen, and marks the slots that the message reports as chosen.
func (s *state) replayRun(m *message) {
	last := m.last()
	s.records.markSlots(last)
	if m.kind == kindAccept {
		// This may be the only record of the promise, see saveRun. Without it, a lower ballot could replace the accepted values.
		if s.promised.Less(m.ballot) {
			s.promised = m.ballot
		}
		s.told.follow(m.ballot)
	}
	// A nearer run must cut nothing, or the next promise could hide a chosen value. hasRoomFor keeps that distance.
	if far := 2 * uint64(s.cfg.Alpha); m.first > s.log.last()+1+far {
		// A node holds no slot so far beyond what it knows to be chosen: the records of those between are gone because
		// a base further on takes their place. If there is none, boot finds that out.
		s.log.compact(m.first - 1 - far)
	}
	for i := range m.entries {
		n := m.first + uint64(i)
		if n <= s.log.start {
			continue
		}
		v := m.value(i)
		// A learned value is final. The value of an Accept may still be replaced, so it must not be applied; see takeChosen.
		if m.kind == kindChosen {
			s.learnValue(n, &v)
		} else {
			s.put(n, &v)
		}
	}
	// Only an Accept speaks for the leader of told. Another record could mark a replaced value as chosen, see notice.covers.
	if m.kind == kindAccept {
		s.told.extend(&s.log, s.log.start, m.chosen)
	}
}

// endReplay continues after the base. The slots behind it are found to be chosen again.
func (s *state) endReplay() {
	s.trimReplayed()
	// The state machine would miss the writes in those slots.
	if s.log.start > s.base.slot {
		panic("paxos: the journal lacks the slots between the snapshot and the log")
	}
	s.resumeAtBase()
	// The next replay would skip all promises and votes that precede the first base.
	if !s.base.known {
		s.setBase(base{known: true}, s.confs)
		s.saveBase()
	}
	// A lease may still rest on this node, see assumeLeaderAtStart.
	if !s.promised.IsZero() {
		s.timer.assumeLeaderAtStart()
	}
}

// replayChosen marks the slots that were chosen when the state was saved. The earlier records hold their values. No
// other record marks the last slots of a ballot, because heartbeats are not saved.
func (l *logState) replayChosen(through uint64) {
	// A slot after through may still get another value. An empty slot that passed for chosen would replace a write by an empty command.
	for i := max(l.chosen, l.log.start) + 1; i <= min(through, l.log.last()); i++ {
		if s, _ := l.log.at(i); s.state == accepted {
			s.choose()
		}
	}
	l.chosen = through // the next record continues here; boot counts again
}

// trimReplayed cuts the head of the log through the last slot before the base that is not marked as chosen. All these
// slots are chosen, but the remaining records may lack their values.
//
// Suppose that a kept record has x in slot 5, and a snapshot has since brought y. This node would send x to a learner as chosen. The
// cut ends at the base, because the later slots hold this node's votes.
func (l *logState) trimReplayed() {
	start := l.log.start
	for i := start + 1; i <= min(l.base.slot, l.log.last()); i++ {
		if s, _ := l.log.at(i); s.state != chosen {
			start = i
		}
	}
	// A former kv.Config.Validate may have judged the slots in the snapshot. A learner would judge them by the new one, and lose a write.
	if l.log.last() < l.base.slot || l.cfg.revalidated {
		start = l.base.slot
	}
	l.log.compact(start)
}
