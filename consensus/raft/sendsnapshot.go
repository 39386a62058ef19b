package raft

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// snapshotSender is the sender of InstallSnapshot (§7). It releases no snapshot while a peer is getting it.
type snapshotSender struct {
	state    *state
	net      *messenger
	peers    *tracker
	spool    *spooledLog
	schedule *snapshotSchedule
	pieces   *snap.Sender

	retired []string // the snapshots that no record names, but that are still being sent
}

// transfer is a snapshot on its way to a peer.
type transfer struct {
	snap.Push
	base   base
	sentAt instant // for a snapshot without data: the time of its last message
}

func (t *transfer) restart(push snap.Push) { t.Push = push }
func (t *transfer) markSent(now instant)   { t.sentAt = now }

// sends reports whether the snapshot of that name is on its way to the peer.
func (p *peer) sends(name string) bool {
	return p.transfer != nil && p.transfer.base.snapshot.Name == name
}

// snapshotOffset returns how many bytes of a snapshot have arrived at the peer.
func (p *peer) snapshotOffset() int64 {
	if p.transfer == nil {
		return 0
	}
	return p.transfer.Offset()
}

// begin sends a peer the snapshot, because entries that it needs are gone.
func (s *snapshotSender) begin(p *peer) {
	b := s.state.base
	if p.seat.witness { // any other member would lose its state, see witnessBase
		var listed bool
		b, listed = s.state.witnessBase(p.id)
		if !listed {
			return // it would not know itself; the next heartbeat tries again
		}
	} else if b.index < s.spool.startFor(p) { // after the snapshot there would be a gap
		p.catchUp.begin()
		s.schedule.demand()
		return
	}
	p.beginTransfer(b)
	if !replica.IsStub(b.snapshot.Name) {
		s.state.metrics.SnapshotsSent++
	}
	s.push(p)
	if b.snapshot.Size == 0 {
		s.sendChunk(p, 0, nil)
	}
}

// push sends the snapshot from its first piece on. The answer of a peer that has more moves the transfer forward.
func (s *snapshotSender) push(p *peer) {
	file := snap.File(p.transfer.base.snapshot)
	push := s.pieces.Begin(s.state.now, p.id, file, s.state.cfg.SnapshotChunkBytes, s.state.cfg.MaxInflightBytes, s.state.cfg.ElectionTimeout/2)
	p.transfer.restart(push)
	s.readChunks(p)
}

// resume goes on at once with a snapshot for a peer that answers after a long silence. The log behind the snapshot may be
// gone by then: a peer that has nothing of the snapshot gets the newest one instead.
func (s *snapshotSender) resume(p *peer) {
	t := p.transfer
	if t.base.index < s.spool.start() && t.Offset() == 0 {
		s.end(p)
		return
	}
	s.push(p)
}

// readChunks asks for the pieces that may be sent now. To read a stub makes the application write its whole state, and an
// absent peer is not worth that.
func (s *snapshotSender) readChunks(p *peer) {
	if replica.IsStub(p.transfer.base.snapshot.Name) && s.peers.absent(p) {
		return
	}
	for _, piece := range s.pieces.Next(s.state.now, &p.transfer.Push) {
		s.state.out.Emit(consensus.ReadChunk{ID: piece.ID, Name: piece.File.Name, Offset: piece.Offset, Limit: piece.Length})
	}
}

// ChunkRead reports the result of reading a requested snapshot chunk. The Core sends the chunk to the peer.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.enter(now)
	defer c.checkInvariants()
	if c.server.spool.Owns(id) {
		c.server.spool.ChunkRead(id, data, err)
		return
	}
	piece, ok := c.server.pieces.Done(id)
	if ok && c.server.lead != nil {
		c.server.lead.snapshots.chunkRead(piece, data, err)
	}
}

func (s *snapshotSender) chunkRead(piece snap.Piece, data []byte, err error) {
	p := s.peers.find(piece.To)
	if p == nil || p.transfer == nil {
		return // the transfer is over
	}
	if err != nil || len(data) == 0 {
		// The file is gone or broken. The next heartbeat probes the peer again, and then it gets the newest snapshot.
		if !replica.IsStub(piece.File.Name) {
			s.state.metrics.ChunkErrors++
		}
		if piece.File.Name == s.state.base.snapshot.Name {
			s.schedule.replaceDamaged()
		}
		s.end(p)
		p.pause()
		return
	}
	wanted := p.transfer.Sent(s.state.now, piece.Offset)
	if wanted {
		s.sendChunk(p, piece.Offset, data)
	}
}

// TooLarge tells the Core that the transport rejected a message of the given size. It reports whether batches and snapshot
// chunks for that peer will be smaller from now on. Use it for host.Config.TooLarge.
func (c *Core) TooLarge(now time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	c.enter(now)
	if c.server.lead == nil {
		return false
	}
	p := c.server.lead.peers.find(to)
	if p == nil {
		return false
	}
	shorter = c.server.pieces.Refused(to, bytes)
	if shorter && p.transfer != nil {
		c.server.lead.snapshots.push(p)
	}
	return shorter
}

func (s *snapshotSender) sendChunk(p *peer, offset int64, data []byte) {
	t := p.transfer
	t.markSent(s.state.now)
	s.net.sendChunk(p.id, &message{
		kind: kindSnapshot, term: s.state.term, snapIndex: t.base.index, snapTerm: t.base.term, configIndex: s.state.conf.index,
		members: t.base.members, snap: t.base.snapshot, offset: uint64(offset), chunk: data,
	})
}

// tick repeats the chunks that a peer has not confirmed in time.
func (s *snapshotSender) tick() {
	for _, p := range s.peers.all {
		if p.transfer != nil {
			s.readChunks(p)
		}
	}
}

func (s *snapshotSender) due() instant {
	at := never
	for _, p := range s.peers.all {
		if p.transfer == nil {
			continue
		}
		if due, ok := p.transfer.Due(); ok {
			at = min(at, due)
		}
	}
	return at
}

// refresh is called at every heartbeat to a peer that needs a snapshot. If the peer has not begun, and has been silent, it
// gets a newer snapshot if there is one. A snapshot without data has no pieces that could be missing: it is repeated.
// A stub is announced in the same way, because a former witness answers no heartbeat.
func (s *snapshotSender) refresh(p *peer) {
	if p.mode != installing {
		s.begin(p)
	}
	t := p.transfer
	switch {
	case t == nil || s.state.now-max(t.sentAt, t.Heard()) < s.state.cfg.ElectionTimeout/2:
	case t.Offset() == 0 && t.base.index < s.state.base.index:
		s.end(p)
	case t.base.snapshot.Size == 0 || replica.IsStub(t.base.snapshot.Name):
		s.sendChunk(p, 0, nil)
	}
}

// handleReply goes on behind the bytes that the peer has written.
func (s *snapshotSender) handleReply(from coterie.NodeID, m *message) {
	p := s.peers.find(from)
	if p == nil || p.mode != installing || p.seat.predates(m) || m.snapIndex != p.transfer.base.index {
		return
	}
	p.presence.hear(s.state.now)
	if m.offset <= uint64(p.transfer.base.snapshot.Size) {
		p.transfer.Arrived(s.state.now, int64(m.offset))
		s.readChunks(p)
	}
}

// end ends a transfer, and goes on with the log.
func (s *snapshotSender) end(p *peer) {
	name := p.transfer.base.snapshot.Name
	p.endTransfer()
	s.release(name)
}

// abandon ends the transfer to a peer that the tracker has dropped, if there is one.
func (s *snapshotSender) abandon(p *peer) {
	if p.transfer != nil {
		s.release(p.transfer.base.snapshot.Name)
	}
}

// retire releases a superseded snapshot as soon as no peer is getting it.
func (s *snapshotSender) retire(name string) {
	if s.state.superseded(name) && slices.ContainsFunc(s.peers.all, func(p *peer) bool { return p.sends(name) }) {
		s.retired = append(s.retired, name)
		return
	}
	s.state.releaseSnapshot(name)
}

// release retires a snapshot for good if it was kept only for a transfer that is over.
func (s *snapshotSender) release(name string) {
	if i := slices.Index(s.retired, name); i >= 0 {
		s.retired = slices.Delete(s.retired, i, i+1)
		s.retire(name)
	}
}

// releaseAll is for a leader that resigns.
func (s *snapshotSender) releaseAll() {
	for _, name := range s.retired {
		s.state.releaseSnapshot(name)
	}
}
