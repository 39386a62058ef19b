package raft

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// logState is a node's copy of the replicated log: the snapshot, the entries behind it, and their way to the state machine.
//
// Its invariants are:
//   - applied <= emitted <= committed <= the last index (§5.3).
//   - The terms of the entries never decrease (§5.3).
//   - A committed entry leaves the memory only if a snapshot or the journal has it.
type logState struct {
	*env
	log       entryLog
	base      base
	conf      configLog
	committed uint64 // commitIndex
	apply     applyQueue
	cutTerms  termRuns // the terms of the entries after the base that have left the memory

	replayedCommit uint64 // the highest commit index in the replayed records; committed restarts at the base
}

// base is the state before the log: the snapshot, its last entry and the configuration at that entry.
type base struct {
	index, term uint64
	members     Membership
	snapshot    consensus.Snapshot // Name is empty if there is none: a new cluster, a witness
	known       bool               // a record says so
}

// position names an entry.
type position struct{ index, term uint64 }

// atLeast reports whether a log that ends at p is at least as up to date as a log that ends at other (§5.4.1).
//
// The term decides first. Suppose that the deposed leader a has entries 7 to 9, and b and c have committed another entry 7. By
// length alone, b would elect a, which would replace the committed entry.
func (p position) atLeast(other position) bool {
	if p.term != other.term {
		return p.term > other.term
	}
	return p.index >= other.index
}

func (l *logState) lastPosition() position { return position{l.log.last(), l.log.lastTerm()} }

// termAt returns the term of an entry between the newest snapshot and the end of the log.
// A snapshot stores that term. With too low a term, the node could elect a candidate without the snapshot's entries, see upToDate.
func (l *logState) termAt(index uint64) uint64 {
	if index == l.base.index {
		return l.base.term
	}
	if term, ok := l.log.term(index); ok {
		return term
	}
	return l.cutTerms.at(index)
}

// membersAt returns the configuration at an index between the base and the commit index.
func (l *logState) membersAt(index uint64) Membership { return l.conf.at(&l.base, index) }

// committedMembers returns the newest committed configuration, whose members a change may still need. A leader changes the voters
// only after the previous change is committed, so no older configuration matters.
//
// The members from before a recovery are of another cluster, and no step waits for them. Any other committed members could elect a
// second leader, see meetsEveryMajority.
func (l *logState) committedMembers() Membership {
	if l.conf.index <= max(l.committed, l.replayedCommit) {
		return l.conf.Membership
	}
	if m := l.conf.previous(&l.base); m.Identity == l.conf.Identity {
		return m
	}
	return Membership{}
}

// configCommitted reports whether the configuration in use is committed. See mayChangeMembers and afterCommit for the
// steps that must wait.
func (l *logState) configCommitted() bool { return l.conf.index <= l.committed }

// electable reports whether the configurations let this node lead. A voter stays electable until its removal is committed
// (thesis §4.2.2).
//
// Suppose that a leads a and b, appends its own removal, and restarts before b has the entry. Then b needs the vote of a, whose log
// is longer. If a could not lead either, the cluster would stop.
func (l *logState) electable() bool {
	if l.conf.elects(l.cfg.ID) {
		return true
	}
	return !l.configCommitted() && l.conf.previous(&l.base).elects(l.cfg.ID)
}

// appendOwn appends an entry that this node has made. The caller sees to its record.
func (l *logState) appendOwn(e consensus.Entry) {
	l.log.append(e)
	l.apply.add(len(e.Command))
}

// appendReceived appends entries of a leader. They may stand in the room behind the log already.
func (l *logState) appendReceived(entries []consensus.Entry) {
	for i := range entries {
		l.apply.add(len(entries[i].Command))
	}
	copy(l.log.room(len(entries)), entries)
	l.log.extend(len(entries))
}

// isConfiguration reports whether an entry changes the members. A node that missed one could become a second leader, see storeEntries.
func isConfiguration(e *consensus.Entry) bool { return e.Internal && len(e.Command) > 0 }

// noteConfiguration registers the configuration entry at an index. The entry was checked before it entered the log.
// A node that skipped an unreadable entry would keep the former members, and they could elect it as a second leader.
func (l *logState) noteConfiguration(index uint64) {
	members, err := decodeMembership(l.log.at(index).Command)
	if err != nil {
		panic(fmt.Sprintf("raft: configuration entry %d in the log: %v", index, err))
	}
	l.conf.push(&l.base, configuration{index, members})
}

// truncate removes the entries after an index, and rejects their proposals with err.
//
// If another node may have the entries, err must be ErrUnknownOutcome. A later leader could still commit them, and a client that
// repeated its command would write twice.
func (l *logState) truncate(last uint64, err error) {
	for i := last; i < l.log.last(); i++ {
		e := l.log.at(i + 1)
		l.apply.remove(len(e.Command))
		if e.ID != 0 {
			l.reject(e.ID, err)
		}
	}
	l.log.truncate(last)
	l.conf.truncate(last)
}

// setCommitted rejects an index beyond the log. The node would acknowledge entries that it lacks.
// They could commit without a majority, and be lost with the leader.
func (l *logState) setCommitted(index uint64) {
	if index > l.log.last() {
		panic(fmt.Sprintf("raft: commit index %d is beyond the last index %d", index, l.log.last()))
	}
	l.committed = index
}

// abandonProposals rejects the uncommitted proposals of a node that is no longer a member, because it will not learn
// their outcome.
func (l *logState) abandonProposals() {
	for i := l.committed; i < l.log.last(); i++ {
		if e := l.log.at(i + 1); e.ID != 0 {
			l.reject(e.ID, coterie.ErrUnknownOutcome)
			e.ID = 0
		}
	}
}

// setFirstMembers replaces the members of a log without entries.
func (l *logState) setFirstMembers(members Membership) { l.base.members = members }

// rebase makes a snapshot of this node the base. The entries before it stay in memory until they are cut off.
func (l *logState) rebase(index uint64, snapshot consensus.Snapshot) {
	l.base = base{index, l.termAt(index), l.membersAt(index), snapshot, true}
	l.conf.compact(index)
}

// installBase makes a received snapshot the base. The entries behind it stay only if the log agrees with the snapshot (figure 13).
//
// Suppose that the log has entries 7 and 8 of a deposed leader, and the snapshot ends with another entry 7. Entry 8 would then
// follow an entry that its leader never had, and the replicas could diverge.
// Entries that agree must stay: a leader may have committed them by this copy, and the next leader could lack them.
func (l *logState) installBase(b base) {
	agrees := l.log.matches(b.index, b.term)
	for i := l.apply.emitted; i < l.log.last(); i++ {
		// The snapshot hides the outcome of this proposal.
		if e := l.log.at(i + 1); e.ID != 0 && (i < b.index || !agrees) {
			l.reject(e.ID, coterie.ErrUnknownOutcome)
		}
	}
	if agrees {
		l.log.compact(b.index)
	} else {
		l.log.reset(b.index, b.term)
		l.conf.truncate(0)
	}
	l.base = b
	l.conf.forgetMoves()
	l.conf.compact(b.index)
	l.resumeAtBase()
}

// resumeAtBase sets the commit index and the state machine's index to the base.
func (l *logState) resumeAtBase() {
	l.committed = l.base.index
	l.apply.restart(&l.log, l.base.index)
}

// loadBase has the application restore the snapshot.
func (l *logState) loadBase() {
	l.apply.beginLoading()
	l.out.Emit(consensus.Installed{Index: l.base.index, Snapshot: l.base.snapshot})
}

// superseded reports whether a name stands for a snapshot that the journal no longer needs.
//
// Suppose that the application deleted the snapshot of the base. A restart would find neither the compacted entries nor their state.
func (l *logState) superseded(name string) bool { return name != "" && name != l.base.snapshot.Name }

// releaseSnapshot lets the application delete a snapshot, if it is superseded.
func (l *logState) releaseSnapshot(name string) {
	if l.superseded(name) {
		l.out.Emit(consensus.Superseded{Name: name})
	}
}

// configuration is a Membership and the index of its entry.
type configuration struct {
	index uint64
	Membership
}

// configLog holds the configuration entries of the log. A node uses the newest one, committed or not (§6), or the configuration
// of the base if there is none. After a change of logged or of the base, useNewest restores that rule.
type configLog struct {
	configuration                 // the configuration in use
	logged        []configuration // the configurations after the base, oldest first
	arrivals      arrivals
}

// useNewest takes the newest configuration, committed or not. See storeEntries for the two leaders that an older one allows.
func (l *configLog) useNewest(b *base) {
	l.configuration = configuration{b.index, b.members}
	if n := len(l.logged); n > 0 {
		l.configuration = l.logged[n-1]
	}
}

// push adds a configuration that the log has got.
func (l *configLog) push(b *base, conf configuration) {
	l.arrivals.note(l.at(b, conf.index), conf.Membership)
	l.logged = append(l.logged, conf)
}

// forgetMoves is for a received snapshot, which hides how the members have got their addresses.
func (l *configLog) forgetMoves() { l.arrivals = nil }

// truncate removes the configurations after the entry last.
//
// Suppose that a deposed leader's change stayed in use after its entry was replaced. This node would count majorities of members that
// the cluster never had, and could become a second leader.
func (l *configLog) truncate(last uint64) {
	for len(l.logged) > 0 && l.logged[len(l.logged)-1].index > last {
		l.logged = l.logged[:len(l.logged)-1]
	}
}

// compact removes the configurations that a snapshot through an index covers. A later configuration must stay, see storeEntries.
func (l *configLog) compact(through uint64) {
	for len(l.logged) > 0 && l.logged[0].index <= through {
		l.logged = l.logged[1:]
	}
}

// at returns the members at an index of the log, from the base on.
//
// Suppose that a snapshot of entry 5 stored the members of entry 7. They would stay in use if entry 7 were replaced.
// Their majority could then elect a second leader.
func (l *configLog) at(b *base, index uint64) Membership {
	members := b.members
	for _, conf := range l.logged {
		if conf.index <= index {
			members = conf.Membership
		}
	}
	return members
}

// previous returns the members before the newest configuration entry.
func (l *configLog) previous(b *base) Membership {
	if n := len(l.logged); n > 1 {
		return l.logged[n-2].Membership
	}
	return b.members
}

// hadWitness reports whether a configuration after the base lists the node as a witness. See lacksCommands for the danger.
func (l *configLog) hadWitness(id coterie.NodeID) bool {
	return slices.ContainsFunc(l.logged, func(conf configuration) bool { return conf.isWitness(id) })
}

// witnessLog is how many entries a witness keeps: they have no commands, nor a snapshot to put in their place.
const witnessLog = 1024

// lacksCommands reports whether this disk may hold entries without their commands, because the node received them as a
// witness. If the node applied them, its state would lack those writes. Only a snapshot repairs such a disk.
//
//	configuration   disk             state.witness   leads, applies   acknowledges
//	witness         any              true            no               yes, and counts for no copy
//	other role      has commands     false           by its role      yes
//	other role      lacks commands   true            no               no, see withholdsAcks
func (l *logState) lacksCommands() bool {
	baseWithoutData := l.base.index > 0 && l.base.snapshot.Name == ""
	witnessAfterBase := l.log.last() > l.base.index && l.base.members.isWitness(l.cfg.ID)
	return baseWithoutData || witnessAfterBase || l.conf.hadWitness(l.cfg.ID)
}

// withholdsAcks reports whether this node is no longer a witness, but still has the disk of one. It votes and sends rejections.
//
// Suppose that the witness w is removed, and is added as a voter on its old directory. If w acknowledged its log, the leader would
// count copies of commands that w never had. The loss of one other disk could then lose acknowledged writes.
func (s *state) withholdsAcks() bool {
	if !s.witness || s.conf.isWitness(s.cfg.ID) {
		return false
	}
	// Until its removal is committed, a witness answers as one: the leader may need it for a proof, and counts it for no copy.
	_, member := s.conf.Find(s.cfg.ID)
	return member || !s.membersAt(s.committed).isWitness(s.cfg.ID)
}

// witnessBase returns the base for a witness that lags too far: the last committed entry. A witness has no state, so it
// needs no snapshot. The result is false while the configuration there does not have the node as a witness.
//
// The base has no data. A node that took it in another role would lose its state.
func (l *logState) witnessBase(id coterie.NodeID) (base, bool) {
	term, _ := l.log.term(l.committed)
	b := base{index: l.committed, term: term, members: l.membersAt(l.committed), known: true}
	return b, b.members.isWitness(id)
}

// witnessedUntil returns the index of the configuration that ended the last time of a node as a witness; 0 if this log shows no
// such time. A wiped node that replayed that time would take its disk for the disk of a witness, see lacksCommands.
// The leader can send the entries after the index first.
func (l *logState) witnessedUntil(id coterie.NodeID, first uint64) (index uint64) {
	if first < l.log.start {
		index = l.log.start // the spool may hold such a time
	}
	witness := l.base.members.isWitness(id)
	for i := l.log.start + 1; i <= l.log.last(); i++ {
		if e := l.log.at(i); isConfiguration(e) {
			members, _ := decodeMembership(e.Command) // it was checked before it entered the log
			if witness {
				index = i
			}
			witness = members.isWitness(id)
		}
	}
	return index
}

// getsNoCommands reports whether the next entries go to a peer without their commands.
//
// Suppose that a new witness got such entries, and crashed before the configuration that makes it a witness. Its disk would not
// show that it lacks commands, and as a voter it would later lose those writes. So the entries through that configuration are whole.
func (p *peer) getsNoCommands() bool { return p.seat.witness && p.next > p.seat.since }
