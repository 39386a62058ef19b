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
	baseUntil instant       // until then another node counts as fetching the snapshot of the base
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
		of = s.former[i].base
		s.former[i].until = now + s.linger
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

// supplier answers the fetchers of other nodes, from the log, the spool or a snapshot. It sends only chosen values.
type supplier struct {
	state     *state
	snapshots snapshotServer
	spool     spooledLog
}

func newSupplier(st *state, cfg *Config) supplier {
	return supplier{state: st, snapshots: snapshotServer{linger: 2 * cfg.ElectionTimeout}, spool: newSpooledLog(st, cfg)}
}

// tick releases the snapshots and segments that no node asks for any more.
func (s *supplier) tick() {
	s.snapshots.expire(s.state.now, &s.state.out)
	s.spool.tend()
}

// handleLearn answers with values that are chosen, or a piece of the snapshot in their place.
func (s *supplier) handleLearn(from coterie.NodeID, m *message) {
	switch {
	// The asker would apply the answer, although a later ballot may replace a value that is only accepted.
	case m.first > s.state.chosen || from == s.state.cfg.ID:
	case m.first > s.spool.logStart():
		s.spool.noteStraggler(from, m.first-1, 0, "")
		s.spool.sendChosen(from, m.first, min(m.extraAnswers+1, maxBurst))
	default:
		s.serve(from, m.through, int64(m.offset))
	}
}

// serve reads a piece of the snapshot that is on its way to the other node, or of the newest.
func (s *supplier) serve(to coterie.NodeID, slot uint64, offset int64) {
	of := s.snapshots.choose(s.state.now, s.state.base, slot)
	if of.slot != slot || offset >= of.snapshot.Size {
		offset = 0
	}
	s.spool.noteStraggler(to, of.slot, offset, of.snapshot.Name)
	// The other node takes the length of the first piece for all pieces.
	sender := &s.snapshots.sender
	p, ok := sender.Serve(to, snap.File(of.snapshot), offset, sender.Bytes(to, s.state.cfg.SnapshotChunkBytes))
	if ok {
		s.state.metrics.ChunksSent++
		s.state.out.Emit(consensus.ReadChunk{ID: p.ID, Name: p.File.Name, Offset: p.Offset, Limit: p.Length})
	}
}

// shorten implements Core.TooLarge.
func (s *supplier) shorten(to coterie.NodeID, bytes int) (shorter bool) {
	sender := &s.snapshots.sender
	shorter = sender.Refused(to, bytes)
	s.state.net.limitValues(sender.Bytes(to, s.state.net.fit))
	return shorter && bytes/2 < max(s.state.cfg.SnapshotChunkBytes, s.state.cfg.MaxMessageBytes)
}

// chunkRead sends a piece that was asked for.
func (s *supplier) chunkRead(id uint64, data []byte, err error) {
	if s.spool.Owns(id) {
		s.spool.ChunkRead(id, data, err)
		s.spool.resumeAnswers()
		return
	}
	p, ok := s.snapshots.sender.Done(id)
	if !ok {
		return
	}
	current := p.File.Name == s.state.base.snapshot.Name
	former := s.snapshots.find(p.File.Name)
	switch {
	case err != nil || len(data) == 0: // damaged or gone: the other node asks again, and gets the newest snapshot
		if !replica.IsStub(p.File.Name) {
			s.state.metrics.ChunkErrors++
		}
		if current {
			s.state.markBaseDamaged() // the driver writes a replacement
		}
		if former >= 0 {
			s.snapshots.release(&s.state.out, former)
		}
	// A piece must name the slot and the members of its own snapshot. With another slot, the receiver would skip or repeat writes.
	case current:
		s.sendPiece(p, s.state.base, s.state.savedConfs(s.state.base.slot), data)
	case former >= 0:
		s.sendPiece(p, s.snapshots.former[former].base, s.snapshots.former[former].confs, data)
	}
}

func (s *supplier) sendPiece(p snap.Piece, of base, confs []savedConf, data []byte) {
	m := message{
		kind: kindSnapshot, group: s.state.outer.group(), ballot: s.state.promised, through: of.slot, confs: confs, snap: of.snapshot,
		offset: uint64(p.Offset), body: data,
	}
	s.state.out.Send(p.To, m.encode(make([]byte, 0, len(data)+512)))
}

// tail returns the slot after which the log is kept, for a snapshot that ends with index. The new snapshot replaces a
// snapshot that ends with the slot fetched. Another node may be about to ask for the slots after fetched.
func (s *supplier) tail(index, fetched uint64) uint64 {
	after := index - min(index, uint64(max(s.state.cfg.TrailingEntries, 0)))
	bytes := s.state.cfg.TrailingBytes
	if s.snapshots.servesBase(s.state.now) && !s.state.cfg.driven { // a Node has the spool
		after = min(after, fetched)
		bytes *= 4
	}
	start := index
	for start > max(after, s.state.log.start) {
		_, e := s.state.log.at(start)
		bytes -= len(e.Command)
		if bytes < 0 {
			break
		}
		start--
	}
	return start
}
