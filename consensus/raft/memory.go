package raft

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus"
)

// The log in memory has a bound in bytes, however large a snapshot is and however slow the state machine:
//   - Applied entries beyond Config.MaxLogBytes are cut off. They stay in the journal until the next snapshot. A peer that
//     needs them gets them from the spool, or gets a snapshot, which the leader asks the application for.
//   - A follower whose state machine is slow takes no more entries than Config.MaxPendingBytes.
//   - A kept entry does not hold the buffer that it came in.
//
// The journal has a bound too. A restart reads all of it, and an idle group holds the segments of a log that it shares.

const (
	journalFactor = 16              // a snapshot is due when the journal holds so many times MaxLogBytes
	slowFraction  = 16              // and on an idle or slow node when it holds this part of MaxLogBytes
	idleAfter     = 2 * time.Second // without a new entry, a node is idle
	slowAfter     = time.Minute     // without a snapshot, a node is slow
	slowRate      = 10 << 20        // bytes a second: a large snapshot of such a node waits for longer
)

// trim cuts off applied entries when the log in memory is too long.
func (s *server) trim() {
	if !s.state.cfg.demands || s.state.log.size <= s.state.cfg.MaxLogBytes || s.state.witness {
		return
	}
	through := s.state.prepareCut(s.state.cfg.MaxLogBytes / 2)
	s.spool.cutLogThrough(through)
	if s.state.log.grown/journalFactor > s.state.cfg.MaxLogBytes {
		s.schedule.demand()
	}
}

// prepareCut returns the last applied entry that must leave the memory, so that so many bytes remain. It keeps the terms for termAt.
// An entry that left before it was applied could be missing from the state.
func (l *logState) prepareCut(bytes int) (through uint64) {
	through = l.log.start
	for size := l.log.size; through < l.apply.applied && size > bytes; {
		through++
		e := l.log.at(through)
		size -= costOf(e)
		l.cutTerms.add(through, e.Term)
	}
	return through
}

// rebased tells the parts of a new base.
func (s *server) rebased() {
	s.schedule.taken()
	s.state.cutTerms.compact(s.state.base.index)
	s.spool.machine.Note(s.state.base.snapshot)
	s.state.log.countGrowthFrom(s.state.base.index)
}

// termRun is a run of entries of one term, up to last.
type termRun struct{ last, term uint64 }

// termRuns holds the terms of entries that are not in memory, oldest first.
type termRuns []termRun

// add notes the term of the next entry. See termAt for the danger of a wrong term.
func (r *termRuns) add(index, term uint64) {
	if n := len(*r); n > 0 && (*r)[n-1].term == term {
		(*r)[n-1].last = index
	} else {
		*r = append(*r, termRun{index, term})
	}
}

// at returns the term of an entry that was added. See termAt for the danger of a wrong term.
func (r *termRuns) at(index uint64) uint64 {
	return (*r)[slices.IndexFunc(*r, func(run termRun) bool { return index <= run.last })].term
}

// compact removes the runs that end at an index or before it. The next snapshot needs the later runs, see termAt.
func (r *termRuns) compact(through uint64) {
	for len(*r) > 0 && (*r)[0].last <= through {
		*r = (*r)[1:]
	}
}

// snapshotSchedule decides when to ask the application for a snapshot. It pauses after each request.
type snapshotSchedule struct {
	state   *state
	askAt   instant // the earliest time of the next request
	damaged bool    // the newest snapshot could not be read, so that another one of its index may replace it
	takenAt instant // when the newest snapshot was taken

	last  uint64  // the log's last index at the last heartbeat
	since instant // since when the log has ended there
}

func (s *snapshotSchedule) taken() {
	s.takenAt = s.state.now
	s.damaged = false
}

func (s *snapshotSchedule) replaceDamaged() {
	s.damaged = true
	s.demand()
}

// needs reports whether a snapshot through an index is better than the newest one.
//
// Suppose that the node begins a snapshot of entry 5, and then installs a received snapshot of entry 9. If the first snapshot became
// the base, nothing would hold the entries 6 to 9.
func (s *snapshotSchedule) needs(index uint64) bool {
	if index == s.state.base.index {
		return s.damaged
	}
	return index > s.state.base.index
}

// demand asks the application for a snapshot, and again after a while: it may be writing another one.
func (s *snapshotSchedule) demand() {
	if s.state.now >= s.askAt {
		s.askAt = s.state.now + s.state.cfg.ElectionTimeout
		s.state.out.Emit(consensus.SnapshotDue{})
	}
}

// heartbeat asks for a snapshot on a node that is idle or slow. A busy node soon takes one because of its size.
func (s *snapshotSchedule) heartbeat() {
	if last := s.state.log.last(); s.last != last {
		s.last = last
		s.since = s.state.now
	}
	if !s.state.cfg.demands || s.state.witness || s.state.apply.applied <= s.state.base.index || s.state.log.grown <= s.state.cfg.MaxLogBytes/slowFraction {
		return
	}
	writing := time.Duration(s.state.base.snapshot.Size/slowRate) * time.Second
	if s.state.now >= s.askAt && s.idleOrSlow(writing) {
		s.demand()
		s.askAt = s.state.now + idleAfter + writing
	}
}

// idleOrSlow reports whether nothing has been written for a while, or no snapshot has been due for long.
func (s *snapshotSchedule) idleOrSlow(extra time.Duration) bool {
	idle := s.state.apply.applied == s.state.log.last() && s.state.now-s.since >= idleAfter+extra
	slow := s.state.now-s.takenAt >= slowAfter+extra
	return idle || slow
}
