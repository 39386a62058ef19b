package paxos

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// logState is a node's copy of the replicated log: the snapshot, the slots behind it, and their way to the state machine.
//
// Its invariants are:
//   - log.start <= base.slot <= chosen, and applied <= emitted <= chosen.
//   - The value of a chosen slot never changes (P2).
type logState struct {
	env
	log      slotLog
	base     base
	chosen   uint64 // every slot through this slot is chosen
	told     notice
	confs    configurations
	delivery delivery
}

// base is the state before the log: a snapshot and its last slot.
type base struct {
	slot     uint64
	snapshot consensus.Snapshot // Name is empty if there is none
	known    bool               // a record holds this base
	damaged  bool               // the snapshot's file could not be read
}

// configAt returns the configuration that decides on a slot.
func (l *logState) configAt(slot uint64) *configuration { return l.confs.since(slot)[0] }

// active returns the configurations that decide on slots which are not chosen yet.
func (l *logState) active() configurations { return l.confs.since(l.chosen + 1) }

// member reports whether this node is in an active configuration.
// A wiped member that passed for removed could vote again and hide a chosen value, see diskCheck.proveIfOutside.
func (l *logState) member() bool {
	return slices.ContainsFunc(l.active(), func(conf *configuration) bool { return conf.has(l.cfg.ID) })
}

// memberIDs returns the members of the configurations in force, each once.
func (l *logState) memberIDs() []coterie.NodeID {
	var ids []coterie.NodeID
	for _, conf := range l.active() {
		for _, m := range conf.members {
			if !slices.Contains(ids, m.ID) {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}

func (l *logState) addConfiguration(conf *configuration) {
	l.confs = append(l.confs, conf)
	l.metrics.ConfigChanges++
}

func (l *logState) replaceConfigurations(conf *configuration) { l.confs = configurations{conf} }

// savedConfs returns the configurations that the slots through the given one contain, beginning with the configuration
// that decides on the next slot.
func (l *logState) savedConfs(slot uint64) []savedConf {
	var confs []savedConf
	for i, conf := range l.confs {
		// A later slot holds this configuration. A node that resumes at the snapshot would adopt it twice.
		if i > 0 && conf.from > slot+uint64(l.cfg.Alpha) {
			break
		}
		// Only a configuration that has ended may be left out. Otherwise the wrong members would decide on its slots, see countVotes.
		if i+1 < len(l.confs) && l.confs[i+1].from <= slot+1 {
			continue
		}
		confs = append(confs, savedConf{conf.from, conf.members})
	}
	return confs
}

func (l *logState) restoreConfs(saved []savedConf) ([]*configuration, error) {
	// With a configuration missing or out of order, this node would count the wrong quorums; see countVotes.
	var confs []*configuration
	for i, s := range saved {
		conf, err := newConfiguration(s.from, s.members, l.cfg.Quorums)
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

// appendRun accepts a run of new values that continues the log. This is the common case of acceptOver.
func (l *logState) appendRun(m *message) {
	l.log.extend(m.entries, l.log.ballotRef(m.ballot))
	for i := range m.entries {
		l.delivery.addPending(len(m.entries[i].Command))
	}
	for i := m.first; i <= m.last() && l.told.covers(i, m.ballot); i++ {
		s, _ := l.log.at(i)
		s.choose()
	}
}

// acceptOver accepts a run of slots that may already hold values.
// It reports whether the run needs a record, and whether this node may vote for it.
func (l *logState) acceptOver(m *message) (news, ok bool) {
	of := l.log.ballotRef(m.ballot)
	for i := range m.entries {
		n := m.first + uint64(i)
		s, _ := l.log.get(n)
		if s == nil {
			// A vote for a new slot needs a record, see acceptRun.
			news = news || n > l.log.last()
			continue
		}
		if l.chosenOtherwise(s, m.meta(i).origin) {
			return false, false
		}
		// The same value in a higher ballot needs a record too. Under its previous ballot, it could lose phase 1 although it is chosen.
		news = news || s.state == empty || s.ballot != of
	}
	for i := range m.entries {
		// A vote for a value that is missing from the log would let the next promise hide a chosen value.
		if n := m.first + uint64(i); news && n > l.log.start {
			v := m.value(i)
			l.put(n, &v)
		}
	}
	return news, true
}

// chosenOtherwise reports whether a slot has another chosen value than the value from the ballot origin.
//
// Suppose that b has learned y, which ballot 2 chose without b. A late Accept of ballot 1 brings x. Since b keeps y, its
// vote would stand for a value that it does not hold. That vote could make x a second chosen value.
func (l *logState) chosenOtherwise(s *slot, origin Ballot) bool {
	return s.state == chosen && l.log.ballot(s.origin) != origin
}

// contradicts returns an error for a message that would change a chosen value: a node has lost its disk, or is Byzantine.
// If this node took the later slots of that message, its state would mix two histories.
func (l *logState) contradicts(m *message) error {
	for i := range m.metas {
		s, _ := l.log.get(m.first + uint64(i))
		// A value that is only accepted may differ: acceptors hold values that were never chosen, and deposed leaders propose them.
		if v := &m.metas[i]; s != nil && v.state == chosen && l.chosenOtherwise(s, v.origin) {
			return m.wrong("contradicts a chosen value")
		}
	}
	return nil
}

// put stores an accepted or chosen value in a slot after the log's start.
func (l *logState) put(i uint64, v *value) {
	l.log.grow(i)
	s, e := l.log.at(i)
	// If a repeated Accept made the slot merely accepted, another value could replace an entry that the state machine has got.
	if s.state == chosen {
		s.set(chosen, l.log.ballotRef(v.ballot), s.origin) // its value stays
		return
	}
	origin := l.log.ballotRef(v.origin)
	// If the previous value stayed, this node would vote for y but hold x, and later apply x.
	// The origin does not suffice: an older copy of a disk can use a ballot again before it hears of its loss.
	if s.state == empty || s.origin != origin || !bytes.Equal(e.Command, v.entry.Command) {
		// After a definite error the client would repeat the command, which could be applied twice.
		if e.ID != 0 {
			// Another value was proposed in its place. A later ballot may still come back to it.
			l.reject(e.ID, coterie.ErrUnknownOutcome)
		}
		l.delivery.addPending(len(v.entry.Command) - len(e.Command))
		*e = v.entry
	}
	s.set(v.state, l.log.ballotRef(v.ballot), origin)
	if l.told.covers(i, v.ballot) {
		s.choose()
	}
}

// learnValue makes a slot chosen. If this node had accepted the same value, the slot keeps the ballot of that acceptance.
func (l *logState) learnValue(i uint64, v *value) {
	v.state = chosen
	if s, _ := l.log.get(i); s != nil && s.state == accepted && l.log.ballot(s.origin) == v.origin {
		v.ballot = l.log.ballot(s.ballot)
	}
	l.put(i, v)
}

// takeChosen moves on to the next slot if that slot is chosen, and returns its entry. Otherwise it returns nil.
func (l *logState) takeChosen() *consensus.Entry {
	i := l.chosen - l.log.start
	// A later ballot may replace a value that is only accepted. A node that had applied it would differ from the others.
	if i >= uint64(len(l.log.slots)) || l.log.slots[i].state != chosen {
		return nil
	}
	l.chosen++
	return &l.log.entries[i]
}

// abandonProposals ends this node's proposals in the slots that are not known to be chosen.
// The next leader may not know of these slots, and an idle cluster then never decides on them.
// The next leader may also choose them. After ErrNotLeader a client would repeat its command, which would then be applied twice.
func (l *logState) abandonProposals() {
	for i := l.chosen + 1; i <= l.log.last(); i++ {
		if _, e := l.log.at(i); e.ID != 0 {
			l.reject(e.ID, coterie.ErrUnknownOutcome)
			e.ID = 0
		}
	}
}

// applyLags reports whether so many chosen values wait for the state machine that the node should fetch no more.
func (l *logState) applyLags() bool {
	return l.delivery.emitted < l.chosen && l.delivery.pending > l.cfg.MaxPendingBytes
}

// mayRebase reports whether a snapshot of this node that ends with the slot may become the base.
//
// Suppose that the node begins to write a snapshot of slot 5, and then installs a received snapshot of slot 9.
// If the first snapshot became the base, nothing would hold the slots 6 to 9.
func (l *logState) mayRebase(slot uint64) bool {
	if slot == l.base.slot {
		return l.base.damaged
	}
	// A snapshot cannot hold a slot that is not applied yet, so the compaction would lose that slot.
	return l.base.slot < slot && slot <= l.delivery.applied
}

// rebase makes a snapshot of this node the base. The slots before it stay until the log is compacted.
func (l *logState) rebase(slot uint64, snapshot consensus.Snapshot) {
	l.base = base{slot: slot, snapshot: snapshot, known: true}
	// A configuration stays while it decides on a slot after the base, see savedConfs.
	for len(l.confs) > 1 && l.confs[1].from <= slot+1 {
		l.confs = l.confs[1:]
	}
}

func (l *logState) markBaseDamaged() { l.base.damaged = true }

// discardThrough releases the slots that a received snapshot replaces.
func (l *logState) discardThrough(slot uint64) {
	for i := max(l.delivery.emitted, l.log.start); i < min(l.log.last(), slot); i++ {
		// No node will report the outcome of a proposal that the snapshot hides.
		// It may be chosen, so a definite error could get it applied twice; see abandonProposals.
		if _, e := l.log.at(i + 1); e.ID != 0 {
			l.reject(e.ID, coterie.ErrUnknownOutcome)
		}
	}
	l.log.compact(slot)
}

// setBase takes a base from the journal or from another node.
func (l *logState) setBase(b base, confs configurations) {
	l.base = b
	l.confs = confs
}

// resumeAtBase lets the learner and the state machine continue after the base.
func (l *logState) resumeAtBase() {
	l.chosen = l.base.slot
	l.delivery.skipTo(l.base.slot, &l.log)
}

// delivery gives the chosen commands to the driver, and counts the bytes that wait before and after that step.
// Its invariant is loaded <= applied <= emitted.
type delivery struct {
	emitted   uint64           // the last slot that has gone out in a Committed or an Installed
	applied   uint64           // the last slot that is applied, or is in a snapshot that the state machine loads
	loaded    uint64           // the last slot that the driver has reported as applied
	lag       part.Lag         // how long loaded trails the chosen slots
	unapplied part.Backlog     // the commands between applied and emitted
	pending   int              // the bytes of the commands in the leader's queue, and in the log after emitted
	leader    consensus.Leader // the last event of this type
}

// addPending counts the bytes of commands that enter the queue or the log. They are negative for commands that are dropped.
func (d *delivery) addPending(bytes int) { d.pending += bytes }

// overloaded reports whether a new command would bring the pending bytes over the limit. A single command always fits.
func (d *delivery) overloaded(bytes, limit int) bool { return d.pending > 0 && d.pending+bytes > limit }

// emit emits the entries through the slot chosen, as far as the limit on unapplied bytes allows. It returns their number.
func (d *delivery) emit(out *coterie.Outbox, log *slotLog, chosen uint64, maxUnapplied int) uint64 {
	after := d.emitted
	through := after
	bytes := 0
	// A later slot may still get another value, see takeChosen.
	for through < chosen {
		_, e := log.at(through + 1)
		n := len(e.Command)
		if d.unapplied.Full(bytes, n, maxUnapplied) {
			break
		}
		through++
		bytes += n
	}
	if through == after {
		return 0
	}
	out.Emit(consensus.Committed{Index: after + 1, Entries: log.slice(after, through)})
	d.pending -= bytes
	d.unapplied.Add(through, bytes)
	d.emitted = through
	return through - after
}

// emitLeader emits the leader if it has changed.
func (d *delivery) emitLeader(out *coterie.Outbox, leader consensus.Leader) {
	if leader != d.leader {
		d.leader = leader
		out.Emit(leader)
	}
}

// apply notes that the state machine has applied the slots through index.
func (d *delivery) apply(index uint64) {
	d.loaded = max(d.loaded, min(index, d.emitted))
	// An index beyond emitted would let a snapshot replace slots that it does not hold, see mayRebase.
	if index <= d.applied || index > d.emitted {
		return
	}
	d.applied = index
	d.unapplied.Applied(index)
}

// skipTo continues after a snapshot that ends with the slot. The node must not lead, because the queue is not counted.
func (d *delivery) skipTo(slot uint64, log *slotLog) {
	d.emitted = slot
	d.applied = slot
	d.pending = 0
	d.unapplied.Clear()
	for i := slot + 1; i <= log.last(); i++ {
		_, e := log.at(i)
		d.pending += len(e.Command)
	}
}
