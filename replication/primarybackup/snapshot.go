package primarybackup

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

// incoming is a snapshot that is being taken, chunk by chunk.
type incoming struct {
	snap.Receiver
	meta Meta // as the primary names it
	file Meta // as it is called here: no two transfers write one file
}

// Compact says that a snapshot holds the state through its Index, which has been applied, and that its file is durable.
// Its Term is the term of the last entry applied. If the log has another term there, the state has been lost meanwhile.
// The log up to the snapshot is dropped, except for Config.RetainBytes in memory. The snapshot is Superseded at once if
// an equally new one was installed meanwhile, or if the one before is on its way to another node. After ChunkRead has
// reported an error, a snapshot of the same Index replaces the damaged one.
func (c *Core) Compact(now time.Time, s Meta) {
	c.now = now
	t, ok := c.log.term(s.Index)
	needless := !c.damaged && (c.sending() || s.Index == c.meta.Index && c.meta.Name != "")
	if needless || s.Index < c.meta.Index || s.Index > c.applied || !ok || t != s.Term {
		c.out.Emit(Superseded{s.Name})
		return
	}
	s.Time = c.meta.Time
	if s.Index > c.log.start {
		s.Time = c.log.at(s.Index).Time
	}
	c.replaceSnapshot(s)
	keep := s.Index
	for keep > c.log.start && c.log.bytes(keep-1, s.Index) <= c.cfg.RetainBytes && s.Index-keep < maxRetained {
		keep--
	}
	c.log.compact(keep)
}

// sending reports whether the newest snapshot is on its way to a node that answers. With a newer snapshot the transfer
// would have to begin again. It no longer counts if another node waits for a newer one, or if the log has grown too
// long meanwhile.
func (c *Core) sending() (sends bool) {
	if c.lead == nil || int64(c.log.bytes(c.log.start, c.log.last())) >= 4*c.cfg.spacing().After(c.meta.Size) {
		return false
	}
	for _, p := range c.lead.peers {
		switch {
		case p.mode != installing:
		case p.snapshot.Name == "":
			return false
		case p.snapshot == c.meta && c.now.Sub(p.heard) < 4*c.cfg.Heartbeat:
			sends = true
		}
	}
	return sends
}

// maxRetained bounds the entries kept behind a snapshot, for commands may be empty.
const maxRetained = 1 << 16

// replaceSnapshot names another snapshot in the journal, which begins again with it.
func (c *Core) replaceSnapshot(s Meta) {
	if old := c.meta.Name; old != "" && old != s.Name {
		c.out.Emit(Superseded{old})
	}
	older := s.Index < c.meta.Index
	c.meta, c.damaged = s, false
	c.saveBase(older)
}

// beginTransfer sends a peer the newest snapshot, because the log does not have the entries that the peer lacks. If
// there is no snapshot, it asks for one of the current state.
func (c *Core) beginTransfer(p *peer) {
	p.probe()
	p.mode, p.snapshot, p.quiet = installing, c.meta, 0
	if c.meta.Name == "" || c.meta.Index < max(min(p.base, p.match), p.shared) { // one so old would cost the peer what is counted
		p.snapshot = Meta{}
		c.out.Emit(SnapshotDue{})
		return
	}
	most := c.cfg.MaxInflightBytes
	if c.identity.directory.Group == 0 {
		most = 0 // a node of release 1 takes one chunk at a time
	}
	p.begun, p.push = c.now, c.sender.Begin(0, p.id, p.snapshot.file(), c.cfg.ChunkBytes, most, retryBeats*c.cfg.Heartbeat)
	c.readChunks(p)
}

// readChunks has the application read the chunks that may be in flight.
func (c *Core) readChunks(p *peer) {
	for _, chunk := range c.sender.Next(c.now.Sub(p.begun), &p.push) {
		c.out.Emit(ReadChunk{ID: chunk.ID, Name: chunk.File.Name, Offset: chunk.Offset, Limit: chunk.Length})
	}
}

// ChunkRead answers a ReadChunk. The data may be shorter than asked for only at the snapshot's end.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.now = now
	chunk, ok := c.sender.Done(id)
	if !ok || c.lead == nil {
		return
	}
	switch p := c.lead.find(chunk.To); {
	case p == nil || p.mode != installing || p.snapshot.file() != chunk.File:
	case err != nil: // superseded meanwhile, or the disk fails: the next beats try again
		c.damaged = c.damaged || p.snapshot == c.meta
		p.snapshot = Meta{}
	case p.push.Sent(now.Sub(p.begun), chunk.Offset):
		c.send(p.id, &message{kind: kindInstall, term: c.term, index: p.match, meta: p.snapshot, offset: uint64(chunk.Offset), data: data})
	}
}

// retryBeats is after how many beats a transfer is tried again, if there was nothing to send, and at first a chunk is sent
// again.
const retryBeats = 4

func (c *Core) resendChunk(p *peer) {
	if p.snapshot.Name != "" && p.snapshot.Name == c.meta.Name {
		c.readChunks(p)
		return
	}
	if p.quiet++; p.quiet >= retryBeats {
		c.beginTransfer(p)
	}
}

// onInstall takes a chunk of the primary's snapshot.
func (c *Core) onInstall(from coterie.NodeID, m *message) error {
	if ok, err := c.obeys(from, m.term, &View{}); !ok || err != nil {
		return err
	}
	if !c.diverged && m.meta.Index <= c.committed {
		// The log goes on from here: it is enough that the node has the state.
		c.send(from, &message{kind: kindInstalled, term: m.term, index: m.meta.Index, offset: uint64(m.meta.Size)})
		return nil
	}
	if c.diverged && c.equalThrough() < m.index {
		return nil // entries that the primary counts must not be dropped; the next heartbeat names them
	}
	if len(m.data) == 0 && m.meta.Size > 0 {
		return fmt.Errorf("%w: no data", wire.ErrMalformed)
	}
	if c.incoming == nil || c.incoming.meta != m.meta {
		c.giveUp()
		c.taken++
		file := m.meta
		file.Name = fmt.Sprintf("%020d-fetched-%x-%x", file.Index, c.start, c.taken)
		c.incoming = &incoming{snap.Receiver{ID: c.taken, Size: file.Size, Most: 2 * c.cfg.MaxInflightBytes, Reorder: true}, m.meta, file}
	}
	if in := c.incoming; !in.Add(0, int64(m.offset), m.data) {
		c.send(from, &message{kind: kindInstalled, term: m.term, index: m.meta.Index, offset: uint64(in.Written())})
	}
	c.writeChunk()
	return nil
}

// writeChunk has the application write the next chunk, if it has come.
func (c *Core) writeChunk() {
	in := c.incoming
	if offset, data, ok := in.Next(); ok {
		c.out.Emit(WriteChunk{ID: in.ID, Snapshot: in.file, Offset: offset, Data: data})
	}
}

// giveUp ends a transfer to this node. The application removes what there is of it.
func (c *Core) giveUp() {
	if c.incoming != nil {
		c.out.Emit(Superseded{c.incoming.file.Name})
		c.incoming = nil
	}
}

// ChunkWritten answers a WriteChunk. On an error nothing of the snapshot is left, and it must be sent again.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.now = now
	in := c.incoming
	if in == nil || in.ID != id || !in.Writing() {
		return
	}
	switch whole := in.Wrote(0, err); {
	case err != nil:
		return // the primary repeats its chunks in time, and hears that then: a full disk is not filled without end
	case whole:
		c.incoming = nil
		c.install(in.file)
	default:
		c.writeChunk()
	}
	c.send(c.view.Primary, &message{kind: kindInstalled, term: c.term, index: in.meta.Index, offset: uint64(in.Written())})
}

// install makes a snapshot the beginning of the log. Entries behind the snapshot stay only if the log has the
// snapshot's last entry. Those of a diverged log are no longer committed then, so the primary can replace the ones that
// differ. The others must stay: this node may be the next primary.
func (c *Core) install(s Meta) {
	if !c.diverged && s.Index <= c.committed { // the log was faster
		if s.Name != c.meta.Name {
			c.out.Emit(Superseded{s.Name})
		}
		return
	}
	for index := c.emitted + 1; index <= c.committed; index++ { // this node proposed them as the primary; they are not applied one by one
		c.reject(index, errFenced)
	}
	if t, ok := c.log.term(s.Index); ok && t == s.Term {
		c.log.compact(s.Index)
	} else {
		c.log.reset(s.Index, s.Term)
	}
	c.clock = max(s.Time, c.clock)
	c.diverged = false
	c.committed, c.emitted, c.applied = s.Index, s.Index, s.Index
	c.replaceSnapshot(s)
	c.out.Emit(Installed{s})
}

// onInstalled is a peer's response to a chunk.
func (c *Core) onInstalled(from coterie.NodeID, m *message) {
	l := c.lead
	if l == nil || m.term != c.term {
		return
	}
	p := l.find(from)
	if p == nil || p.mode != installing || p.snapshot.Name == "" || m.index != p.snapshot.Index {
		return
	}
	c.responded(p, m)
	p.quiet = 0
	now := c.now.Sub(p.begun)
	switch {
	case m.offset == uint64(p.snapshot.Size):
		p.probe()
		p.next = max(p.snapshot.Index, p.match) + 1
	case m.offset > uint64(p.snapshot.Size):
	case m.offset < uint64(p.push.Offset()) && now-p.push.Heard() > retryBeats*c.cfg.Heartbeat:
		c.beginTransfer(p) // the peer's disk has failed, or the peer has restarted: its chunks are gone
	default:
		p.push.Arrived(now, int64(m.offset))
		c.readChunks(p)
	}
}
