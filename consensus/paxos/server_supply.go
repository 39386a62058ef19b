package paxos

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/valid"
)

// snapshotServer keeps the snapshots that other nodes fetch. A replaced snapshot stays until no node asks for it any more,
// and is then released by exactly one Superseded.
type snapshotServer struct {
	sender    snap.Sender
	linger    time.Duration // how long a snapshot stays after a request for a chunk
	baseUntil instant       // until then another node counts as fetching the snapshot of the base
	previous  []serving     // sorted by until
}

// serving is a previous snapshot from which another node has asked for a chunk recently.
type serving struct {
	base  base
	confs []savedConf
	until instant
}

// choose returns the previous snapshot that ends with the slot, or else the current snapshot. It notes the request.
func (s *snapshotServer) choose(now instant, current base, slot uint64) base {
	of := current
	if i := slices.IndexFunc(s.previous, func(f serving) bool { return f.base.slot == slot }); i >= 0 {
		of = s.previous[i].base
		s.previous[i].until = now + s.linger
		slices.SortStableFunc(s.previous, func(a, b serving) int { return int(a.until - b.until) })
	}
	if of.slot == current.slot {
		s.baseUntil = now + s.linger
	}
	return of
}

// find returns the index of a previous snapshot, or -1.
func (s *snapshotServer) find(name string) int {
	return slices.IndexFunc(s.previous, func(f serving) bool { return f.base.snapshot.Name == name })
}

// retire releases a snapshot that no record names any more: at once, or when no node asks for it any longer.
func (s *snapshotServer) retire(now instant, out *coterie.Outbox, b base, confs []savedConf) {
	asked := now < s.baseUntil
	s.baseUntil = 0
	if b.snapshot.Name == "" {
		return
	}
	asked = asked || s.sender.Reading(func(p snap.Chunk) bool { return p.File.Name == b.snapshot.Name })
	if asked && !b.damaged {
		s.previous = append(s.previous, serving{b, confs, now + s.linger})
		return
	}
	out.Emit(consensus.Superseded{Name: b.snapshot.Name})
}

func (s *snapshotServer) release(out *coterie.Outbox, i int) {
	out.Emit(consensus.Superseded{Name: s.previous[i].base.snapshot.Name})
	s.previous = slices.Delete(s.previous, i, i+1)
}

// due returns when the next previous snapshot expires.
func (s *snapshotServer) due() instant {
	if len(s.previous) == 0 {
		return never
	}
	return s.previous[0].until
}

// expire releases the previous snapshots that no node asks for any more.
func (s *snapshotServer) expire(now instant, out *coterie.Outbox) {
	for len(s.previous) > 0 && now >= s.previous[0].until {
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

// handleLearn answers with values that are chosen, or a chunk of the snapshot in their place.
func (s *supplier) handleLearn(from coterie.NodeID, m *message) {
	switch {
	// The asker would apply the response, although a later ballot may replace a value that is only accepted.
	case m.first > s.state.chosen || from == s.state.cfg.ID:
	case m.first > s.spool.logStart():
		s.spool.noteStraggler(from, m.first-1, 0, "")
		s.spool.sendChosen(from, m.first, min(m.extraResponses+1, maxBurst))
	default:
		s.serve(from, m.through, int64(m.offset))
	}
}

// serve reads a chunk of the snapshot that is on its way to the other node, or of the newest.
func (s *supplier) serve(to coterie.NodeID, slot uint64, offset int64) {
	of := s.snapshots.choose(s.state.now, s.state.base, slot)
	if of.slot != slot || offset >= of.snapshot.Size {
		offset = 0
	}
	s.spool.noteStraggler(to, of.slot, offset, of.snapshot.Name)
	// The other node takes the length of the first chunk for all chunks.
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

// chunkRead sends a chunk that was asked for.
func (s *supplier) chunkRead(id uint64, data []byte, err error) {
	if s.spool.Owns(id) {
		s.spool.ChunkRead(id, data, err)
		s.spool.resumeResponses()
		return
	}
	p, ok := s.snapshots.sender.Done(id)
	if !ok {
		return
	}
	current := p.File.Name == s.state.base.snapshot.Name
	previous := s.snapshots.find(p.File.Name)
	switch {
	case err != nil || len(data) == 0: // damaged or gone: the other node asks again, and gets the newest snapshot
		if !replica.IsStub(p.File.Name) {
			s.state.metrics.ChunkErrors++
		}
		if current {
			s.state.markBaseDamaged() // the driver writes a replacement
		}
		if previous >= 0 {
			s.snapshots.release(&s.state.out, previous)
		}
	// A chunk must name the slot and the members of its own snapshot. With another slot, the receiver would skip or repeat writes.
	case current:
		s.sendChunk(p, s.state.base, s.state.savedConfs(s.state.base.slot), data)
	case previous >= 0:
		s.sendChunk(p, s.snapshots.previous[previous].base, s.snapshots.previous[previous].confs, data)
	}
}

func (s *supplier) sendChunk(p snap.Chunk, of base, confs []savedConf, data []byte) {
	m := message{
		kind: kindSnapshot, group: s.state.outer.group(), ballot: s.state.promised, through: of.slot, confs: confs, snap: of.snapshot,
		offset: uint64(p.Offset), body: data,
	}
	s.state.out.Send(p.To, m.encode(make([]byte, 0, len(data)+512)))
}

// tail returns the slot after which the log is kept, for a snapshot that ends with index.
func (s *supplier) tail(index uint64) uint64 {
	after := index - min(index, uint64(max(s.state.cfg.TrailingEntries, 0)))
	bytes := s.state.cfg.TrailingBytes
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

// spooledLog continues the log backwards, on the disk, for the nodes that learn from this node.
// The spool ends where the log in memory starts.
type spooledLog struct {
	state *state
	part.Spool
	machine    part.State
	stragglers map[coterie.NodeID]*straggler
	outrun     map[coterie.NodeID]greeting.ID // the incarnations that have used up a budget
}

func newSpooledLog(st *state, cfg *Config) spooledLog {
	return spooledLog{
		state:      st,
		Spool:      part.Spool{Out: &st.out, Seed: cfg.Seed, Memory: max(4*valid.Clamp(cfg.TrailingBytes, 4), int(cmp.Or(cfg.Driver.SnapshotBytes, 64<<20)))},
		machine:    part.State{Durable: replica.Find(cfg.StateMachine).Durable != nil},
		stragglers: map[coterie.NodeID]*straggler{},
		outrun:     map[coterie.NodeID]greeting.ID{},
	}
}

// straggler is a node that has asked for chosen slots or for a snapshot.
type straggler struct {
	after    uint64 // it has the slots through this slot, or is fetching a snapshot of them
	offset   int64  // in that snapshot
	asked    instant
	advanced instant
	fetched  bool   // it has needed a snapshot
	next     uint64 // the first slot of the responses that wait
	waits    uint64 // the responses that it gets when the disk has read a segment
}

// stragglerTimeouts is for how many election timeouts a straggler may be silent, for example during a restart.
const stragglerTimeouts = 30

func (s *spooledLog) logStart() uint64 { return s.Start(s.state.log.start) }

func (s *spooledLog) noteSnapshot(snapshot consensus.Snapshot) { s.machine.Note(snapshot) }

func (s *spooledLog) forgetStragglers() { clear(s.stragglers) }

// noteStraggler takes a question for slots, or for the named snapshot.
// The wait for a whole snapshot counts as progress, because the straggler is not to blame for it.
func (s *spooledLog) noteStraggler(id coterie.NodeID, after uint64, offset int64, snapshot string) {
	p := s.stragglers[id]
	if p == nil {
		p = new(straggler)
		s.stragglers[id] = p
	}
	if after > p.after || offset > p.offset || replica.IsStub(snapshot) {
		p.advanced = s.state.now
	}
	p.after = after
	p.offset = offset
	p.asked = s.state.now
	p.fetched = p.fetched || snapshot != ""
}

// need returns the slot after which a straggler needs the log, or the highest number if none does.
// For deserving, see part.Spool.Regulate.
func (s *spooledLog) need() (after uint64, deserving coterie.NodeID) {
	after = math.MaxUint64
	for id, p := range s.stragglers {
		if s.state.now-p.asked > stragglerTimeouts*s.state.cfg.ElectionTimeout || p.after < s.logStart() || s.hasCaughtUp(id) {
			delete(s.stragglers, id)
			continue
		}
		after = min(after, p.after)
		last, outrun := s.outrun[id]
		outrun = outrun && last == s.state.outer.incarnationOf(id)
		if s.state.lead != nil && p.fetched && !outrun && s.state.now-p.advanced <= 3*s.state.cfg.ElectionTimeout {
			deserving = max(deserving, id)
		}
	}
	return after, deserving
}

// hasCaughtUp reports whether a straggler has stopped asking, and follows the Accepts of this leader.
func (s *spooledLog) hasCaughtUp(id coterie.NodeID) bool {
	p := s.stragglers[id]
	return s.state.lead != nil && s.state.now-p.asked > 2*s.state.cfg.ElectionTimeout && s.state.lead.knows(id) > max(p.after, s.state.log.start)
}

// cutLogThrough releases slots from the memory. The slots that a straggler needs go to the spool.
func (s *spooledLog) cutLogThrough(through uint64) {
	after, _ := s.need()
	s.Release(after)
	s.Add(max(after, s.state.log.start), through, func(prev uint64) ([]byte, uint64) {
		last := prev
		for bytes := 0; last < through && bytes <= s.SegmentBytes(); last++ {
			_, e := s.state.log.at(last + 1)
			bytes += len(e.Command) + valueBytes
		}
		return s.state.net.encodeSlots(&s.state.log, kindChosen, s.state.promised, prev+1, last+1, s.SegmentBytes()), last
	})
	s.state.log.compact(through)
	s.tend()
}

// tend releases the segments that the stragglers have got, and sets the pace of the writers.
func (s *spooledLog) tend() {
	if !s.Active() {
		return
	}
	after, deserving := s.need()
	if after == math.MaxUint64 {
		s.Clear()
		return
	}
	s.Release(after)
	outrun := s.Regulate(s.machine, deserving)
	if outrun {
		for id := range s.stragglers {
			s.outrun[id] = s.state.outer.incarnationOf(id)
		}
	}
}

// sendChosen sends the chosen values from a slot on, in at most so many responses.
// The responses end at the last chosen slot. The receiver would apply a later value too, although another ballot may replace it.
func (s *spooledLog) sendChosen(to coterie.NodeID, first, responses uint64) {
	var log *slotLog
	for ; responses > 0 && first <= s.state.chosen; responses-- {
		if log == nil || first > log.last() {
			log = s.logWith(first)
		}
		if log == nil {
			p := s.stragglers[to]
			p.next = first
			p.waits = responses
			return
		}
		var payload []byte
		payload, first = s.state.net.encodeRun(log, kindChosen, s.state.promised, first, min(s.state.chosen, log.last()))
		s.state.out.Send(to, payload)
	}
}

// resumeResponses sends the responses that have waited for the disk.
func (s *spooledLog) resumeResponses() {
	for _, id := range slices.Sorted(maps.Keys(s.stragglers)) {
		p := s.stragglers[id]
		responses := p.waits
		p.waits = 0
		if p.next > s.logStart() {
			s.sendChosen(id, p.next, responses)
		}
	}
}

// logWith returns the log that has a chosen slot, or nil while the disk reads it.
func (s *spooledLog) logWith(first uint64) *slotLog {
	if first > s.state.log.start {
		return &s.state.log
	}
	data, _ := greeting.Unwrap(s.Get(first))
	if data == nil {
		return nil
	}
	var m message
	// The straggler would otherwise apply damaged values as chosen.
	if err := cmp.Or(m.decode(data, s.state.promised), m.readValues()); err != nil {
		panic(fmt.Sprintf("paxos: a segment of the spool has its checksum, but: %v", err))
	}
	return logOfRun(&m)
}
