package raft

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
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

// cutLog describes the applied entries that were cut off, and the snapshot that was asked for.
type cutLog struct {
	runs  termRuns // the terms of the entries since the newest snapshot that are cut off
	askAt instant  // the earliest time of the next request for a snapshot

	damaged bool // the newest snapshot could not be read, so that another one of its index may replace it

	last    uint64  // the log's last index at the last call of snapshotIfIdle
	since   instant // since when the log has ended there
	rebased instant // when the newest snapshot was taken
}

// termRun is a run of entries of one term, up to last.
type termRun struct{ last, term uint64 }

// termRuns holds the terms of entries that are not in memory, oldest first.
type termRuns []termRun

// add notes the term of the next entry.
func (r *termRuns) add(index, term uint64) {
	if n := len(*r); n > 0 && (*r)[n-1].term == term {
		(*r)[n-1].last = index
	} else {
		*r = append(*r, termRun{index, term})
	}
}

// at returns the term of an entry that was added.
func (r *termRuns) at(index uint64) uint64 {
	return (*r)[slices.IndexFunc(*r, func(run termRun) bool { return index <= run.last })].term
}

// rebase notes a new snapshot through an index.
func (l *cutLog) rebase(now instant, index uint64) {
	l.rebased, l.damaged = now, false
	for len(l.runs) > 0 && l.runs[0].last <= index {
		l.runs = l.runs[1:]
	}
}

// trim cuts off applied entries when the log in memory is too long.
func (c *Core) trim() {
	l := &c.log
	if !c.cfg.demands || l.size <= c.cfg.MaxLogBytes || c.witness {
		return
	}
	start, size := l.start, l.size
	for start < c.apply.applied && size > c.cfg.MaxLogBytes/2 {
		start++
		e := l.at(start)
		size -= costOf(e)
		c.cut.runs.add(start, e.Term)
	}
	c.cutLogThrough(start)
	if l.grown/journalFactor > c.cfg.MaxLogBytes {
		c.demandSnapshot()
	}
}

// termAt returns the term of an entry between the newest snapshot and the end of the log.
func (c *Core) termAt(index uint64) uint64 {
	if index == c.base.index {
		return c.base.term
	}
	if term, ok := c.log.term(index); ok {
		return term
	}
	return c.cut.runs.at(index)
}

// rebased forgets what a new snapshot makes superfluous.
func (c *Core) rebased() {
	c.cut.rebase(c.now, c.base.index)
	c.spool.state.Note(c.base.snapshot)
	c.log.grown = 0
	for i := max(c.base.index, c.log.start); i < c.log.last(); i++ {
		c.log.grown += costOf(c.log.at(i + 1))
	}
}

// demandSnapshot asks the application for a snapshot, and again after a while: it may be writing another one.
func (c *Core) demandSnapshot() {
	if c.now >= c.cut.askAt {
		c.cut.askAt = c.now + c.cfg.ElectionTimeout
		c.out.Emit(consensus.SnapshotDue{})
	}
}

// snapshotIfIdle is called at every heartbeat. On a node that is idle or slow it has a snapshot take the place of the log. A busy node
// soon takes one because of its size.
func (c *Core) snapshotIfIdle() {
	if last := c.log.last(); c.cut.last != last {
		c.cut.last, c.cut.since = last, c.now
	}
	if !c.cfg.demands || c.witness || c.apply.applied <= c.base.index || c.log.grown <= c.cfg.MaxLogBytes/slowFraction {
		return
	}
	writing := time.Duration(c.base.snapshot.Size/slowRate) * time.Second
	if c.now >= c.cut.askAt && c.idleOrSlow(writing) {
		c.demandSnapshot()
		c.cut.askAt = c.now + idleAfter + writing
	}
}

// idleOrSlow reports whether nothing has been written for a while, or no snapshot has been due for long.
func (c *Core) idleOrSlow(extra time.Duration) bool {
	return c.apply.applied == c.log.last() && c.now-c.cut.since >= idleAfter+extra || c.now-c.cut.rebased >= slowAfter+extra
}

// applyLags reports whether the state machine is so far behind that a follower takes no more entries. Those that are not
// committed do not count alone: a new leader may need more of them to commit anything.
func (c *Core) applyLags(bytes int) bool {
	return c.apply.emitted < c.committed && c.apply.pending+bytes > c.cfg.MaxPendingBytes
}

// buffers is the memory that lets a Core handle small messages without an allocation for each.
type buffers struct {
	in   message // the message that Step is handling; the next Step overwrites it
	sent arena   // small encoded messages
	kept arena   // small entries of the log; a separate arena, so that they keep no sent message alive
}

// arena is memory that small byte slices share, never used twice. Its pieces grow with the traffic, and shrink with it: a
// thousand idle groups hold little.
type arena struct {
	piece []byte
	since instant // when piece was made
}

const (
	arenaMin  = 256
	arenaMax  = 16 << 10
	arenaBusy = 20 * time.Millisecond // a piece that is used up sooner is followed by a larger one
)

// reserve makes room for n bytes behind the piece.
func (a *arena) reserve(now instant, n int) {
	if cap(a.piece)-len(a.piece) >= n {
		return
	}
	size := cap(a.piece) / 2
	if now-a.since < arenaBusy {
		size = 2 * cap(a.piece)
	}
	a.piece = make([]byte, 0, max(min(max(size, arenaMin), arenaMax), n))
	a.since = now
}

// own returns a copy of b, unless b is so long that the buffer around it hardly counts: a transport may cut many payloads
// from one buffer of 64 KiB.
func (a *arena) own(now instant, b []byte) []byte {
	if len(b) > arenaMax/2 {
		return b
	}
	a.reserve(now, len(b))
	begin := len(a.piece)
	a.piece = append(a.piece, b...)
	return a.from(begin)
}

// from returns the bytes that were appended to the piece from an offset on, without spare capacity.
func (a *arena) from(begin int) []byte { return a.piece[begin:len(a.piece):len(a.piece)] }

// manyEntries is a number of entries that is checked before it gets memory: each takes 24 times the least that it can have
// in a message.
const manyEntries = 1024

// skim finds out whether an append has the entries that it claims.
func (m *message) skim() error {
	r := wire.NewReader(m.body)
	for range m.count {
		r.Uvarint()
		r.Bytes()
	}
	return r.Done()
}
