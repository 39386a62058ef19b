package raft

import (
	"fmt"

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

// setCommitted refuses an index beyond the log. The node would acknowledge entries that it lacks.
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
