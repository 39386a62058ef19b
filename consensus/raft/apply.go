package raft

import (
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// applyQueue follows the entries on their way from the log to the state machine, and counts their bytes for the limits of the
// Config. applied is at most emitted, and emitted is at most the commit index.
type applyQueue struct {
	emitted   uint64       // the last entry that the application has got, by Committed or Installed
	applied   uint64       // lastApplied of figure 2
	loading   bool         // the state machine has not restored the snapshot of the last Installed yet
	pending   int          // the bytes of the commands after emitted
	unapplied part.Backlog // the bytes of the commands after applied, through emitted
}

// restart begins after the snapshot that ends at index.
func (q *applyQueue) restart(log *entryLog, index uint64) {
	q.emitted = index
	q.applied = index
	q.pending = 0
	q.unapplied.Clear()
	for i := index; i < log.last(); i++ {
		q.pending += len(log.at(i + 1).Command)
	}
}

func (q *applyQueue) add(bytes int)    { q.pending += bytes }
func (q *applyQueue) remove(bytes int) { q.pending -= bytes }
func (q *applyQueue) beginLoading()    { q.loading = true }

// full reports whether a command would exceed the limit of the pending bytes. An empty queue takes any command.
func (q *applyQueue) full(bytes, limit int) bool { return q.pending > 0 && q.pending+bytes > limit }

// next returns the last committed entry that may be emitted within the limit of the unapplied bytes, and the bytes up to it.
//
// Suppose that a applied entry 7 before its commit. The next leader could replace the entry, and the states would differ.
func (q *applyQueue) next(log *entryLog, committed uint64, limit int) (through uint64, bytes int) {
	for through = q.emitted; through < committed; through++ {
		n := len(log.at(through + 1).Command)
		if q.unapplied.Full(bytes, n, limit) {
			break
		}
		bytes += n
	}
	return through, bytes
}

// emit notes that the application gets the entries that next has returned.
func (q *applyQueue) emit(through uint64, bytes int) {
	q.emitted = through
	q.pending -= bytes
	q.unapplied.Add(through, bytes)
}

// skip counts the entries that next has returned as applied. A witness has no state machine.
func (q *applyQueue) skip(through uint64, bytes int) {
	q.emitted = through
	q.applied = through
	q.pending -= bytes
	q.unapplied.Clear()
}

// advance takes the index of the state machine, and reports whether applied has grown.
func (q *applyQueue) advance(index uint64) bool {
	q.loading = q.loading && index < q.applied
	// A late report may be from before a received snapshot. Beyond emitted, trim could cut entries whose writes the state lacks.
	if index <= q.applied || index > q.emitted {
		return false
	}
	q.applied = index
	q.unapplied.Applied(index)
	return true
}

// Applied tells the Core the last index that the state machine has applied.
func (c *Core) Applied(now time.Time, index uint64) {
	c.enter(now)
	advanced := c.state.apply.advance(index)
	if advanced {
		c.server.trim()
	}
}

// emitCommitted is the first rule for all servers of figure 2. It passes the committed entries to the application in their order,
// as far as the application keeps up.
func (s *server) emitCommitted() {
	after := s.state.apply.emitted
	if after == s.state.committed {
		return
	}
	if s.state.witness && !s.state.configCommitted() {
		return // The configuration that makes this node a witness may yet be taken back. Its state would then lack the skipped writes.
	}
	switch through, bytes := s.state.apply.next(&s.state.log, s.state.committed, s.state.cfg.MaxUnapplied); {
	case through == after:
	case s.state.witness: // see lacksCommands
		s.state.apply.skip(through, bytes)
		if s.state.committed-s.state.base.index >= witnessLog+uint64(max(s.state.cfg.TrailingEntries, 0)) {
			s.compact(s.state.committed, consensus.Snapshot{})
		}
	default:
		s.state.apply.emit(through, bytes)
		s.state.metrics.Committed += through - after
		index := after + 1
		for run := range s.state.log.runs(after, through) {
			s.state.out.Emit(consensus.Committed{Index: index, Entries: run})
			index += uint64(len(run))
		}
	}
}
