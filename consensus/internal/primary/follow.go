package primary

import (
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// logCopy is the state of a replica that copies the log of another replica.
type logCopy struct {
	source  int
	start   uint64 // the length of the view's first log
	known   uint64 // the source has at least so many entries
	matched uint64 // the logs are equal through this index
	fetchAt part.Instant
	offered Message // the snapshot that is being downloaded

	early      map[uint64][]byte // Prepares that came after a hole, by their Index
	earlyBytes int

	round  uint64
	ackDue bool
}

func (r *Replica) copyFrom(source int, start uint64) {
	r.copy = &logCopy{source: source, start: start, known: start, matched: r.commit, early: map[uint64][]byte{}}
	if r.normal == r.view {
		r.copy.matched = r.log.last()
	}
}

// handlePrepare also stands for StartView and NEWLEADER: each Prepare names the view and the length of its first log.
func (r *Replica) handlePrepare(from int, m *Message, payload []byte) {
	if m.View > r.view || r.primary == nobody {
		r.Enter(m.View)
		r.primary = from
		r.copyFrom(from, m.Start)
	}
	if c := r.copy; c != nil && from == c.source {
		r.extend()
		c.round, c.ackDue = max(c.round, m.Round), true
		r.receive(m, payload)
	}
}

// receive saves the entries of a message if they leave no hole, and then the entries that waited for them.
func (r *Replica) receive(m *Message, payload []byte) {
	c := r.copy
	c.known = max(c.known, m.last())
	if m.Index > c.matched {
		c.holdBack(m, payload)
		return
	}
	for m.last() > c.matched {
		r.log.merge(m.Index, m.Entries)
		r.out.Save(payload)
		c.matched, c.ackDue = min(m.last(), r.log.last()), true
		if m.Kind == NewState {
			c.fetchAt = r.now
			r.extend()
		}
		if payload = c.early[c.matched]; payload == nil || m.Decode(payload) != nil {
			break
		}
	}
	r.learnCommit(m.Commit)
}

func (c *logCopy) holdBack(m *Message, payload []byte) {
	if len(m.Entries) == 0 {
		return
	}
	if c.earlyBytes > maxPendingBytes/4 {
		clear(c.early)
		c.earlyBytes = 0
	}
	c.early[m.Index] = payload
	c.earlyBytes += len(payload) + entryOverhead
}

// Resume implements [consensus.Resumer].
func (r *Replica) Resume(now time.Time, index uint64) {
	if r.advance(now); index > r.log.last() {
		return
	}
	if r.commit = max(r.commit, index); r.copy != nil {
		r.copy.matched = max(r.copy.matched, r.commit)
	}
}

func (r *Replica) learnCommit(commit uint64) { r.commit = max(r.commit, min(commit, r.copy.matched)) }

// continueCopy keeps this order: the view's first log is saved, then the view, and then the acknowledgement leaves.
func (r *Replica) continueCopy() {
	c := r.copy
	if r.normal < r.view && c.matched >= c.start {
		r.log.truncate(c.matched)
		if r.primary == nobody {
			r.becomePrimary()
			return
		}
		r.saveNormal()
	}
	if c.ackDue && r.primary != nobody {
		c.ackDue = false
		r.send(c.source, Message{Kind: PrepareOK, Normal: r.normal, Index: c.matched, Round: c.round})
	}
	if c.matched < c.known && r.now >= c.fetchAt && !r.Transfer.Active() {
		c.fetchAt = r.now + r.heartbeat()
		r.send(c.source, Message{Kind: GetState, Index: c.matched})
	}
}

func (r *Replica) handleGetState(from int, after uint64) {
	if r.lead != nil {
		r.sendPrepares() // the response must hold no entry that abandonProposals could take back
	}
	if after < r.log.base {
		r.send(from, r.snapshotMessage())
	} else if after < r.log.last() {
		r.send(from, r.pageAfter(NewState, after))
	}
}

func (r *Replica) handleSnapshot(m *Message) {
	if m.Index > r.copy.matched && !r.Transfer.Active() {
		r.copy.offered = *m
		r.Transfer.Begin(r.now, r.copy.source, m.file)
	}
}

// ChunkRead answers a ReadChunk.
func (r *Replica) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	r.advance(now)
	r.Transfer.ChunkRead(id, data, err)
}

// ChunkWritten answers a WriteChunk. It installs the snapshot after the last chunk.
func (r *Replica) ChunkWritten(now time.Time, id uint64, err error) {
	r.advance(now)
	file, whole := r.Transfer.ChunkWritten(r.now, id, err)
	if !whole {
		return
	}
	c := r.copy
	index := c.offered.Index
	if index <= c.matched {
		r.Transfer.Discard(file)
		return
	}
	c.matched, c.ackDue, c.fetchAt = index, true, r.now
	r.commit, r.emitted = index, index
	r.out.Emit(consensus.Installed{Index: index, Snapshot: file})
	r.adoptSnapshot(index, c.offered.Normal, file)
}
