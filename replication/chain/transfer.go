package chain

import (
	"fmt"
	"math"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/snap"
)

// snapshots is the state of a node's own snapshot. current holds all entries up to the base of the history.
type snapshots struct {
	current  Snapshot  // its Name is empty if there is none
	damaged  bool      // a chunk of current could not be read
	servedAt time.Time // when another node last asked for a chunk
	fetches  int       // how many fetches this incarnation has begun
	spacing  compaction.Spacing
}

// replace makes a snapshot the current one, and returns the snapshot before it.
func (s *snapshots) replace(next Snapshot) (old Snapshot) {
	old, s.current, s.damaged = s.current, next, false
	return old
}

// readFailed notes that a chunk of the named snapshot could not be read.
func (s *snapshots) readFailed(name string) { s.damaged = s.damaged || name == s.current.Name }

// servedWithin reports whether another node has asked for a chunk within the last d.
func (s *snapshots) servedWithin(now time.Time, d time.Duration) bool {
	return !s.servedAt.IsZero() && now.Sub(s.servedAt) < d
}

// dueAfter returns the bytes of entries after which the next snapshot is due.
func (s *snapshots) dueAfter() int64 { return s.spacing.After(s.current.Size) }

// fetchName returns a new name for a fetched snapshot, so that no two fetches write one file.
func (s *snapshots) fetchName(seq, boot uint64) string {
	s.fetches++
	return fmt.Sprintf("%020d-fetched-%d-%d", seq, boot, s.fetches)
}

// fetch is a snapshot on its way to this node, which asks for several chunks at a time.
type fetch struct {
	snap.Receiver
	from     coterie.NodeID // empty if none is in progress
	name     string         // the snapshot's name at the sender
	snapshot Snapshot       // the snapshot under its local name: no two fetches write one file
	seq      uint64         // the last entry in the snapshot
	at       term
	time     int64
	begun    time.Time
}

// fetchBytes is how much of a snapshot may be in flight, and wait to be written.
const fetchBytes = 16 << 20

// Compact says that a durable snapshot holds everything up to seq, which was committed and applied. The core may then
// drop the entries up to seq (log compaction). Compact returns false if this must wait, because a learner is being sent
// the older snapshot. Then call it again later. If there is a newer snapshot, this one is [Superseded]. A snapshot
// that could not be read is replaced at once, also by a snapshot of the same seq.
func (c *Core) Compact(now time.Time, seq uint64, s Snapshot) (done bool) {
	c.now = now
	if _, ok := c.hist.termAt(seq); !ok || seq == c.hist.base && !c.snapshots.damaged || seq > c.emitted {
		if s != c.snapshots.current {
			c.out.Emit(Superseded{s.Name})
		}
		return true
	}
	if !c.snapshots.damaged && (c.serving(0) || c.repairs()) && c.hist.bytes < c.maxLogBytes()/2 {
		return false
	}
	c.hist.trim(seq)
	old := c.snapshots.replace(s)
	c.checkpoint()
	c.supersede(old)
	return true
}

// maxLogBytes bounds the entries behind the snapshot. The default grows with the state.
func (c *Core) maxLogBytes() int {
	if c.snapshots.spacing.Most > 0 {
		return c.cfg.MaxLogBytes
	}
	return int(min(4*c.snapshots.dueAfter(), math.MaxInt))
}

func (c *Core) supersede(old Snapshot) {
	if old.Name != "" && old.Name != c.snapshots.current.Name {
		c.out.Emit(Superseded{old.Name})
	}
}

// offer tells a follower of the snapshot that it needs.
func (c *Core) offer(f *follower) {
	if c.snapshots.current.Name == "" {
		return
	}
	c.out.SendEarly(f.id, c.encode(&message{
		kind: kindOffer, term: term{epoch: c.view.Epoch}, seq: c.hist.base, at: c.hist.baseTerm, time: c.time,
		snapshot: c.snapshots.current,
	}))
}

// receiveOffer begins to fetch a snapshot, unless the fetch is in progress, or the snapshot holds nothing that this
// node lacks.
func (c *Core) receiveOffer(from coterie.NodeID, m *message) {
	f := &c.fetch
	if from != c.predecessor() || c.holds(m.seq, m.at) || f.Writing() || f.from == from && f.name == m.snapshot.Name {
		return
	}
	if m.snapshot.Name == "" || m.snapshot.Size <= 0 {
		return
	}
	chunk := chunkBytes
	if c.identity.directory.Group == 0 {
		chunk = namelessChunkBytes
	}
	*f = fetch{
		from: from, name: m.snapshot.Name, snapshot: m.snapshot, seq: m.seq, at: m.at, time: m.time, begun: c.now,
		Receiver: snap.Receiver{Size: m.snapshot.Size, Most: fetchBytes, Reorder: true},
	}
	f.Pull(0, chunk, 4*c.cfg.Heartbeat)
	f.snapshot.Name = c.snapshots.fetchName(m.seq, c.boot)
	c.sendFetches()
}

// holds reports whether the history has all entries of a snapshot that ends with the given entry.
func (c *Core) holds(seq uint64, at term) bool {
	t, ok := c.hist.termAt(seq)
	return seq <= c.committed || ok && t == at
}

// sendFetches asks for the chunks that may be in flight.
func (c *Core) sendFetches() {
	f, now := &c.fetch, c.now.Sub(c.fetch.begun)
	for offset, length, ok := f.Ask(now); ok; offset, length, ok = f.Ask(now) {
		c.out.SendEarly(f.from, c.encode(&message{kind: kindFetch, snapshot: Snapshot{Name: f.name, Size: int64(length)}, offset: offset}))
	}
}

// due is when sendFetches must be called next; zero if nothing is in flight.
func (f *fetch) due() time.Time {
	if at, ok := f.Due(); ok {
		return f.begun.Add(at)
	}
	return time.Time{}
}

// serving reports whether a node, whose messages take so long there and back, is fetching the snapshot.
func (c *Core) serving(trip time.Duration) bool {
	return c.snapshots.servedWithin(c.now, 4*c.cfg.Heartbeat+trip)
}

// giveUp ends a fetch. The application removes what there is of it.
func (c *Core) giveUp() {
	if c.fetch.from != "" {
		c.out.Emit(Superseded{c.fetch.snapshot.Name})
	}
	c.fetch = fetch{}
}

// receiveFetch has the application read a chunk. It keeps no snap.Sender, because an application need not answer a failed read.
func (c *Core) receiveFetch(from coterie.NodeID, m *message) {
	if !c.view.Has(from) || m.snapshot.Name != c.snapshots.current.Name || m.offset >= c.snapshots.current.Size {
		return
	}
	c.snapshots.servedAt = c.now
	limit := int(min(namelessChunkBytes, c.snapshots.current.Size-m.offset))
	if m.group != 0 {
		limit = int(min(int64(limit), m.snapshot.Size))
	}
	c.out.Emit(ReadChunk{To: from, Name: m.snapshot.Name, Offset: m.offset, Limit: limit})
}

// ChunkRead answers a ReadChunk with the data. If the data could not be read, pass none, and give Compact a new snapshot.
// The waiting node asks again.
func (c *Core) ChunkRead(now time.Time, e ReadChunk, data []byte) {
	c.now = now
	if len(data) == 0 {
		c.snapshots.readFailed(e.Name)
		return
	}
	c.out.SendEarly(e.To, c.encode(&message{kind: kindChunk, snapshot: Snapshot{Name: e.Name}, offset: e.Offset, data: data}))
}

// receiveChunk takes a chunk that was asked for.
func (c *Core) receiveChunk(from coterie.NodeID, m *message) {
	f := &c.fetch
	if from != f.from || m.snapshot.Name != f.name {
		return
	}
	if !f.Add(c.now.Sub(f.begun), m.offset, m.data) {
		c.sendFetches()
	}
	c.writeChunk()
}

// writeChunk has the application write the next chunk, if it has come.
func (c *Core) writeChunk() {
	if offset, data, ok := c.fetch.Next(); ok {
		c.out.Emit(WriteChunk{Snapshot: c.fetch.snapshot, Offset: offset, Data: data})
	}
}

// ChunkWritten answers a WriteChunk. On an error nothing of the snapshot is left, and it is fetched again when it is
// next offered.
func (c *Core) ChunkWritten(now time.Time, e WriteChunk, err error) {
	c.now = now
	f := &c.fetch
	if f.snapshot != e.Snapshot || !f.Writing() || f.Written() != e.Offset {
		c.out.Emit(Superseded{e.Snapshot.Name}) // the chunk belongs to a fetch that was given up
		return
	}
	switch whole := f.Wrote(now.Sub(f.begun), err); {
	case err != nil:
		*f = fetch{}
	case whole:
		c.install()
	default:
		c.writeChunk()
		c.sendFetches()
	}
}

// install restarts the history behind the fetched snapshot, which is durable.
func (c *Core) install() {
	f := c.fetch
	c.fetch = fetch{}
	if c.holds(f.seq, f.at) { // late Updates were faster, and this node may have confirmed entries behind the snapshot
		c.out.Emit(Superseded{f.snapshot.Name})
		return
	}
	c.hist, c.gap = history{base: f.seq, baseTerm: f.at}, gap{}
	old := c.snapshots.replace(f.snapshot)
	c.time, c.sent = max(c.time, f.time), 0
	c.committed, c.matched, c.emitted = f.seq, f.seq, f.seq
	c.settlement.truncated(f.seq)
	c.durable = 0                                   // until the record of the snapshot is durable
	c.requests.reject(c, coterie.ErrUnknownOutcome) // the snapshot hides the outcome of the proposals
	c.checkpoint()
	c.out.Emit(Installed{Seq: f.seq, Snapshot: f.snapshot})
	c.supersede(old)
	c.beat(f.from, false)
}
