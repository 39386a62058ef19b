package raft

import (
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
)

// Compacted is emitted when a local snapshot has replaced the log through Index.
type Compacted struct {
	Index uint64
}

// Compact replaces the log through index with a snapshot (log compaction, §7).
func (c *Core) Compact(now time.Time, index uint64, snapshot consensus.Snapshot) {
	c.enter(now)
	defer c.checkInvariants()
	// A log that release 1 began lacks the first configuration, so a node that joins may know none. A snapshot must name its members.
	// A snapshot beyond applied would release entries whose writes it lacks. For an older snapshot, see needs.
	if !c.server.schedule.needs(index) || index > c.state.apply.applied || len(c.state.membersAt(index).Members) == 0 {
		c.state.out.Emit(replica.Refused{Name: snapshot.Name})
		c.server.retire(snapshot.Name)
		return
	}
	c.server.compact(index, snapshot)
}

// compact makes a snapshot the base, and keeps a tail of the log before it for followers that are a little late.
func (s *server) compact(index uint64, snapshot consensus.Snapshot) {
	old := s.state.base.snapshot.Name
	s.state.rebase(index, snapshot)
	s.spool.cutLogThrough(s.spool.tailStart(index, s.schedule.idleOrSlow(0)))
	s.rebased()
	if s.lead != nil {
		// The newest entries get their records first, because Keep counts back from the record of the base.
		s.lead.replicator.saveNew()
	}
	s.state.saveBase()
	s.state.metrics.Compactions++
	s.state.out.Emit(Compacted{Index: index})
	s.retire(old)
	s.trace.event(TraceSnapshot)
}

// retire releases a snapshot, unless the journal names it: at once, or when its transfers have ended. See superseded.
func (s *server) retire(name string) {
	if s.lead != nil {
		s.lead.snapshots.retire(name)
	} else {
		s.state.releaseSnapshot(name)
	}
}
