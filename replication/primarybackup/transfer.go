package primarybackup

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
)

// beginTransfer sends a peer the newest snapshot, because the log does not have the entries that the peer lacks. If
// there is no snapshot, it asks for one of the current state.
func (c *Core) beginTransfer(p *peer) {
	p.probe()
	p.mode, p.snapshot, p.quiet = installing, c.meta, 0
	if c.meta.Name == "" || c.meta.Index < p.oldestSafeSnapshot() {
		p.snapshot = Meta{}
		c.out.Emit(SnapshotDue{})
		return
	}
	p.begun, p.push = c.now, c.sender.Begin(0, p.id, p.snapshot.file(), c.cfg.ChunkBytes, c.cfg.MaxInflightBytes, retryBeats*c.cfg.Heartbeat)
	c.readChunks(p)
}

// oldestSafeSnapshot returns the index that a snapshot for this peer must reach. A diverged peer drops its whole log if the
// snapshot ends before that log begins.
//
// Suppose that the peer's log begins after entry 6, and the primary counts the peer's copy through entry 7. A snapshot of
// entry 3 would take the entries 4 to 7 from the peer, and its promotion would lose them. Core.onDiverged explains shared.
func (p *peer) oldestSafeSnapshot() uint64 {
	counted := min(p.base, p.match)
	return max(counted, p.shared)
}

// receives reports whether a file is on its way to the peer. A read may end after its transfer, and nobody needs that chunk.
func (p *peer) receives(file snap.File) bool {
	return p.mode == installing && p.snapshot.file() == file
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
	case p == nil || !p.receives(chunk.File):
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

// onInstalled is a peer's response to a chunk.
func (c *Core) onInstalled(from coterie.NodeID, m *message) {
	l := c.lead
	if l == nil || m.term != c.term {
		return
	}
	p := l.find(from)
	if p == nil || !p.awaitsResponse(m.index) {
		return
	}
	c.responded(p, m)
	p.quiet = 0
	now := c.now.Sub(p.begun)
	switch {
	case m.offset == uint64(p.snapshot.Size): // match stays, because only the response to an append counts for a commit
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

// awaitsResponse reports whether the snapshot of an index is on its way to the peer. It keeps a late response from steering
// another transfer. Safety does not rest on it, because the primary probes the peer's log after each transfer.
func (p *peer) awaitsResponse(index uint64) bool {
	return p.mode == installing && p.snapshot.Name != "" && p.snapshot.Index == index
}
