package paxos

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// snapshotServer keeps the snapshots that other nodes fetch. A replaced snapshot stays until no node asks for it any more,
// and is then released by exactly one Superseded.
type snapshotServer struct {
	sender    snap.Sender
	linger    time.Duration // how long a snapshot stays after a request for a piece
	baseUntil instant       // until then another node counts as fetching the snapshot of Core.base
	former    []serving     // sorted by until
}

// serving is a former snapshot from which another node has asked for a piece recently.
type serving struct {
	base  base
	confs []savedConf
	until instant
}

// choose returns the former snapshot that ends with the slot, or else the current snapshot. It notes the request.
func (s *snapshotServer) choose(now instant, current base, slot uint64) base {
	of := current
	if i := slices.IndexFunc(s.former, func(f serving) bool { return f.base.slot == slot }); i >= 0 {
		of, s.former[i].until = s.former[i].base, now+s.linger
		slices.SortStableFunc(s.former, func(a, b serving) int { return int(a.until - b.until) })
	}
	if of.slot == current.slot {
		s.baseUntil = now + s.linger
	}
	return of
}

// servesBase reports whether another node is fetching the current snapshot.
func (s *snapshotServer) servesBase(now instant) bool { return now < s.baseUntil }

// find returns the index of a former snapshot, or -1.
func (s *snapshotServer) find(name string) int {
	return slices.IndexFunc(s.former, func(f serving) bool { return f.base.snapshot.Name == name })
}

// retire releases a snapshot that no record names any more: at once, or when no node asks for it any longer.
func (s *snapshotServer) retire(now instant, out *coterie.Outbox, b base, confs []savedConf) {
	asked := s.servesBase(now)
	s.baseUntil = 0
	if b.snapshot.Name == "" {
		return
	}
	asked = asked || s.sender.Reading(func(p snap.Piece) bool { return p.File.Name == b.snapshot.Name })
	if asked && !b.damaged {
		s.former = append(s.former, serving{b, confs, now + s.linger})
		return
	}
	out.Emit(consensus.Superseded{Name: b.snapshot.Name})
}

func (s *snapshotServer) release(out *coterie.Outbox, i int) {
	out.Emit(consensus.Superseded{Name: s.former[i].base.snapshot.Name})
	s.former = slices.Delete(s.former, i, i+1)
}

// due returns when the next former snapshot expires.
func (s *snapshotServer) due() instant {
	if len(s.former) == 0 {
		return never
	}
	return s.former[0].until
}

// expire releases the former snapshots that no node asks for any more.
func (s *snapshotServer) expire(now instant, out *coterie.Outbox) {
	for len(s.former) > 0 && now >= s.former[0].until {
		s.release(out, 0)
	}
}

// serve reads a piece of the snapshot that is on its way to the other node, or of the newest.
func (c *Core) serve(to coterie.NodeID, slot uint64, offset int64) {
	of := c.server.choose(c.now, c.base, slot)
	if of.slot != slot || offset >= of.snapshot.Size {
		offset = 0
	}
	c.notePupil(to, of.slot, offset, of.snapshot.Name)
	// The other node takes the length of the first piece for all pieces.
	sender := &c.server.sender
	if p, ok := sender.Serve(to, snap.File(of.snapshot), offset, sender.Bytes(to, c.cfg.SnapshotChunkBytes)); ok {
		c.metrics.ChunksSent++
		c.out.Emit(consensus.ReadChunk{ID: p.ID, Name: p.File.Name, Offset: p.Offset, Limit: p.Length})
	}
}

// TooLarge says that the transport has refused a message of so many bytes. It reports whether the batches and the pieces of snapshots for
// that node are shorter from now on. It is meant for host.Config.TooLarge.
func (c *Core) TooLarge(_ time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	shorter = c.server.sender.Refused(to, bytes) && bytes/2 < max(c.cfg.SnapshotChunkBytes, c.cfg.MaxMessageBytes)
	c.fit = c.server.sender.Bytes(to, c.fit)
	return shorter
}

// ChunkRead sends a piece that was asked for.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.enter(now)
	if c.spool.Owns(id) {
		c.spool.ChunkRead(id, data, err)
		c.resumeTeaching()
		return
	}
	p, ok := c.server.sender.Done(id)
	if !ok {
		return
	}
	current := p.File.Name == c.base.snapshot.Name
	former := c.server.find(p.File.Name)
	switch {
	case err != nil || len(data) == 0: // damaged or gone: the other node asks again, and gets the newest snapshot
		if !replica.IsStub(p.File.Name) {
			c.metrics.ChunkErrors++
		}
		c.base.damaged = c.base.damaged || current // the driver writes a replacement
		if former >= 0 {
			c.server.release(&c.out, former)
		}
	case current:
		c.sendPiece(p, c.base, c.savedConfs(c.base.slot), data)
	case former >= 0:
		c.sendPiece(p, c.server.former[former].base, c.server.former[former].confs, data)
	}
}

func (c *Core) sendPiece(p snap.Piece, of base, confs []savedConf, data []byte) {
	m := message{
		kind: kindSnapshot, group: c.folder.Group, ballot: c.promised, chosen: of.slot, confs: confs, snap: of.snapshot,
		offset: uint64(p.Offset), body: data,
	}
	c.out.Send(p.To, m.encode(make([]byte, 0, len(data)+512)))
}
