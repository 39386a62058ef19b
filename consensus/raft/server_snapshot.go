package raft

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// Compacted is emitted when a local snapshot has replaced the log through Index.
type Compacted struct {
	Index uint64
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

// trim cuts off applied entries when the log in memory is too long.
func (s *server) trim() {
	if !s.state.cfg.owner.Snapshots || s.state.log.size <= s.state.cfg.MaxLogBytes || s.state.witness {
		return
	}
	through := s.state.prepareCut(s.state.cfg.MaxLogBytes / 2)
	s.spool.cutLogThrough(through)
	if s.state.log.grown/journalFactor > s.state.cfg.MaxLogBytes {
		s.schedule.demand()
	}
}

// prepareCut returns the last applied entry that must leave the memory, so that so many bytes remain. It keeps the terms for termAt.
// An entry that left before it was applied could be missing from the state.
func (l *logState) prepareCut(bytes int) (through uint64) {
	through = l.log.start
	for size := l.log.size; through < l.apply.applied && size > bytes; {
		through++
		e := l.log.at(through)
		size -= costOf(e)
		l.cutTerms.add(through, e.Term)
	}
	return through
}

// rebased tells the parts of a new base.
func (s *server) rebased() {
	s.schedule.taken()
	s.state.cutTerms.compact(s.state.base.index)
	s.spool.machine.Note(s.state.base.snapshot)
	s.state.log.countGrowthFrom(s.state.base.index)
}

// termRun is a run of entries of one term, up to last.
type termRun struct{ last, term uint64 }

// termRuns holds the terms of entries that are not in memory, oldest first.
type termRuns []termRun

// add notes the term of the next entry. See termAt for the danger of a wrong term.
func (r *termRuns) add(index, term uint64) {
	if n := len(*r); n > 0 && (*r)[n-1].term == term {
		(*r)[n-1].last = index
	} else {
		*r = append(*r, termRun{index, term})
	}
}

// at returns the term of an entry that was added. See termAt for the danger of a wrong term.
func (r *termRuns) at(index uint64) uint64 {
	return (*r)[slices.IndexFunc(*r, func(run termRun) bool { return index <= run.last })].term
}

// compact removes the runs that end at an index or before it. The next snapshot needs the later runs, see termAt.
func (r *termRuns) compact(through uint64) {
	for len(*r) > 0 && (*r)[0].last <= through {
		*r = (*r)[1:]
	}
}

// snapshotSchedule decides when to ask the application for a snapshot. It pauses after each request.
type snapshotSchedule struct {
	state   *state
	askAt   instant // the earliest time of the next request
	damaged bool    // the newest snapshot could not be read, so that another one of its index may replace it
	takenAt instant // when the newest snapshot was taken

	last  uint64  // the log's last index at the last heartbeat
	since instant // since when the log has ended there
}

func (s *snapshotSchedule) taken() {
	s.takenAt = s.state.now
	s.damaged = false
}

func (s *snapshotSchedule) replaceDamaged() {
	s.damaged = true
	s.demand()
}

// needs reports whether a snapshot through an index is better than the newest one.
//
// Suppose that the node begins a snapshot of entry 5, and then installs a received snapshot of entry 9. If the first snapshot became
// the base, nothing would hold the entries 6 to 9.
func (s *snapshotSchedule) needs(index uint64) bool {
	if index == s.state.base.index {
		return s.damaged
	}
	return index > s.state.base.index
}

// demand asks the application for a snapshot, and again after a while: it may be writing another one.
func (s *snapshotSchedule) demand() {
	if s.state.now >= s.askAt {
		s.askAt = s.state.now + s.state.cfg.ElectionTimeout
		s.state.out.Emit(consensus.SnapshotDue{})
	}
}

// heartbeat asks for a snapshot on a node that is idle or slow. A busy node soon takes one because of its size.
func (s *snapshotSchedule) heartbeat() {
	if last := s.state.log.last(); s.last != last {
		s.last = last
		s.since = s.state.now
	}
	st := s.state
	if !st.cfg.owner.Snapshots || st.witness || st.apply.applied <= st.base.index || st.log.grown <= st.cfg.MaxLogBytes/slowFraction {
		return
	}
	writing := time.Duration(s.state.base.snapshot.Size/slowRate) * time.Second
	if s.state.now >= s.askAt && s.idleOrSlow(writing) {
		s.demand()
		s.askAt = s.state.now + idleAfter + writing
	}
}

// idleOrSlow reports whether nothing has been written for a while, or no snapshot has been due for long.
func (s *snapshotSchedule) idleOrSlow(extra time.Duration) bool {
	idle := s.state.apply.applied == s.state.log.last() && s.state.now-s.since >= idleAfter+extra
	slow := s.state.now-s.takenAt >= slowAfter+extra
	return idle || slow
}

// snapshotSender is the sender of InstallSnapshot (§7). It releases no snapshot while a peer is getting it.
type snapshotSender struct {
	state    *state
	net      *messenger
	peers    *tracker
	spool    *spooledLog
	schedule *snapshotSchedule
	chunks   *snap.Sender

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

// push sends the snapshot from its first chunk on. The response of a peer that has more moves the transfer forward.
func (s *snapshotSender) push(p *peer) {
	file := snap.File(p.transfer.base.snapshot)
	push := s.chunks.Begin(s.state.now, p.id, file, s.state.cfg.SnapshotChunkBytes, s.state.cfg.MaxInflightBytes, s.state.cfg.ElectionTimeout/2)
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

// readChunks asks for the chunks that may be sent now. To read a stub makes the application write its whole state, and an
// absent peer is not worth that.
func (s *snapshotSender) readChunks(p *peer) {
	if replica.IsStub(p.transfer.base.snapshot.Name) && s.peers.absent(p) {
		return
	}
	for _, chunk := range s.chunks.Next(s.state.now, &p.transfer.Push) {
		s.state.out.Emit(consensus.ReadChunk{ID: chunk.ID, Name: chunk.File.Name, Offset: chunk.Offset, Limit: chunk.Length})
	}
}

func (s *snapshotSender) chunkRead(chunk snap.Chunk, data []byte, err error) {
	p := s.peers.find(chunk.To)
	if p == nil || p.transfer == nil {
		return // the transfer is over
	}
	if err != nil || len(data) == 0 {
		// The file is gone or broken. The next heartbeat probes the peer again, and then it gets the newest snapshot.
		if !replica.IsStub(chunk.File.Name) {
			s.state.metrics.ChunkErrors++
		}
		if chunk.File.Name == s.state.base.snapshot.Name {
			s.schedule.replaceDamaged()
		}
		s.end(p)
		p.pause()
		return
	}
	wanted := p.transfer.Sent(s.state.now, chunk.Offset)
	if wanted {
		s.sendChunk(p, chunk.Offset, data)
	}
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
// gets a newer snapshot if there is one. A snapshot without data has no chunks that could be missing: it is repeated.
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
