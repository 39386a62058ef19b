package raft

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/replica"
)

// spooledLog decides which old entries a node keeps for its peers. It continues the log of a leader backwards, on the disk, without
// a gap. That part is empty on other nodes.
type spooledLog struct {
	state *state
	part.Spool
	terms   termRuns   // the terms of the entries from the start of the spool on
	machine part.State // the size of the state machine

	// While this node leads:
	peers  *tracker
	sender *replicator // a segment is encoded as an append
}

func newSpooledLog(st *state, seed uint64, durable bool) spooledLog {
	return spooledLog{
		state:   st,
		Spool:   part.Spool{Out: &st.out, Seed: seed, Memory: st.cfg.MaxLogBytes},
		machine: part.State{Durable: durable},
	}
}

func (s *spooledLog) attach(peers *tracker, sender *replicator) {
	s.peers = peers
	s.sender = sender
}

// detach deletes the spool of a leader that resigns.
func (s *spooledLog) detach() {
	s.attach(nil, nil)
	s.tend()
}

// maxSilentTimeouts is for how many election timeouts a peer may be silent in the middle of catching up.
const maxSilentTimeouts = 30

// start returns the index after which a leader can send entries.
func (s *spooledLog) start() uint64 { return s.Start(s.state.log.start) }

// startFor returns the index after which a peer can get the log as entries. For the floor, see witnessedUntil.
func (s *spooledLog) startFor(p *peer) uint64 {
	if p.seat.witness {
		return max(s.state.log.start, p.floor)
	}
	return max(s.start(), p.floor)
}

// termOf returns the term of an entry from start on.
func (s *spooledLog) termOf(index uint64) uint64 {
	if term, ok := s.state.log.term(index); ok {
		return term
	}
	return s.terms.at(index)
}

// needOf returns the index after which a peer needs the log, if the leader keeps the log for it. The memory is about to
// release the entries through cut.
func (s *spooledLog) needOf(p *peer, cut uint64) (after uint64, kept bool) {
	if p == s.peers.self || p.seat.witness || p.seat.leaving {
		return 0, false
	}
	after = p.match
	begun := p.match >= s.start()
	if p.transfer != nil {
		after = max(after, p.transfer.base.index)
		begun = p.transfer.Offset() > 0
	} else if p.match == 0 && !p.catchUp.active {
		after = min(p.next-1, s.peers.inherited) // a guess, for a peer that has not answered this leader
	}
	responses := !s.peers.absent(p) && !p.presence.closed
	switch {
	case after < s.start(): // it needs a newer snapshot
		return max(s.state.base.index, s.start()), p.catchUp.active && responses
	case p.catchUp.active:
		mayRestart := begun && p.presence.silence(s.state.now) <= maxSilentTimeouts*s.state.cfg.ElectionTimeout
		return after, responses || mayRestart
	case after >= cut:
		return 0, false
	case !s.Large(s.machine) || s.state.cfg.TrailingEntries < defaultTrailingEntries: // a snapshot is cheap, or the user prefers it
		return 0, false
	}
	return after, responses || s.Bytes()+int64(s.state.log.cost(max(after, s.state.log.start), cut)) <= int64(s.state.cfg.TrailingBytes)
}

// need is the least needOf of all peers, or the highest number if there is none. For deserving, see part.Spool.Regulate.
func (s *spooledLog) need(cut uint64) (after uint64, deserving coterie.NodeID) {
	after = math.MaxUint64
	if s.peers == nil {
		return after, ""
	}
	for _, p := range s.peers.all {
		index, kept := s.needOf(p, cut)
		if !kept {
			continue
		}
		after = min(after, index)
		if p.catchUp.active && !p.catchUp.outrun {
			p.catchUp.noteProgress(stride{p.match, p.snapshotOffset(), s.state.now})
			if s.advances(p) {
				deserving = p.id
			}
		}
	}
	return after, deserving
}

// advances reports whether a peer is catching up. The times to write and to restore a snapshot count, because they show nothing.
func (s *spooledLog) advances(p *peer) bool {
	unwritten := s.state.base.index < s.start() || replica.IsStub(s.state.base.snapshot.Name)
	waits := p.match < s.start() && p.snapshotOffset() == 0 && unwritten
	moves := s.state.now-p.catchUp.stride.at <= 2*s.state.cfg.ElectionTimeout
	return !s.peers.absent(p) && (waits || p.catchUp.loading || moves)
}

// tailStart returns the index after which the log is kept when a snapshot takes the place of the entries up to another index. It
// keeps a tail for followers that are a little late.
func (s *spooledLog) tailStart(index uint64, idle bool) uint64 {
	tailBytes := s.state.cfg.TrailingBytes
	if s.state.cfg.owner.Snapshots && idle && !s.anyPeerLacks(index) {
		tailBytes = min(tailBytes, s.state.cfg.MaxLogBytes/slowFraction)
	}
	start := index
	bytes := 0
	for start > s.state.log.start {
		bytes += len(s.state.log.at(start).Command)
		if index-start >= uint64(max(s.state.cfg.TrailingEntries, 0)) || bytes > tailBytes {
			break
		}
		start--
	}
	return start
}

// anyPeerLacks reports whether this node leads, and a peer may lack the entry at an index.
func (s *spooledLog) anyPeerLacks(index uint64) bool {
	return s.peers != nil && slices.ContainsFunc(s.peers.all, func(p *peer) bool { return p.match < index && !p.catchUp.active })
}

// cutLogThrough releases entries from the memory. The entries that a peer needs go to the spool.
func (s *spooledLog) cutLogThrough(through uint64) {
	if through <= s.state.log.start {
		return
	}
	after, _ := s.need(through)
	s.Release(after)
	s.Add(max(after, s.state.log.start), through, func(prev uint64) ([]byte, uint64) { return s.encodeSegment(prev, through) })
	s.state.log.compact(through)
	s.tend()
}

// encodeSegment returns an append with the entries after prev, and at most through an index.
func (s *spooledLog) encodeSegment(prev, through uint64) (data []byte, last uint64) {
	m := s.sender.header(prev)
	bytes := 0
	s.terms.add(prev, m.prevTerm)
	for last = prev; last < through && bytes <= s.SegmentBytes(); {
		last++
		bytes += costOf(s.state.log.at(last))
		s.terms.add(last, s.state.log.at(last).Term)
	}
	m.count = int(last - prev)
	data = appendHeader(m.header(make([]byte, 0, bytes)), &m)
	for i := prev; i < last; i++ {
		data = appendEntry(data, s.state.log.at(i+1), s.state.term)
	}
	return data, last
}

// tend releases the segments that the peers have got, and sets the pace of the writers.
func (s *spooledLog) tend() {
	if !s.Active() {
		return
	}
	after, deserving := s.need(s.state.log.start)
	if after == math.MaxUint64 {
		s.Clear()
		s.terms = nil
		return
	}
	s.Release(after)
	exhausted := s.Regulate(s.machine, deserving)
	if exhausted {
		for _, p := range s.peers.all {
			if p.match < s.state.log.start {
				p.catchUp.markOutrun()
			}
		}
	}
}

// logFor returns the log that has the next entry for a peer, or nil while the disk reads it.
func (s *spooledLog) logFor(p *peer) *entryLog {
	if p.next > s.state.log.start {
		p.catchUp.setSegment(nil)
		return &s.state.log
	}
	if segment := p.catchUp.segment; segment != nil && segment.start < p.next && p.next <= segment.last() {
		return segment
	}
	data := s.Get(p.next)
	if data == nil {
		return nil
	}
	var m message
	err := m.decode(data)
	segment := new(entryLog)
	segment.reset(m.prevIndex, m.prevTerm)
	// The peer would store and apply half-decoded entries in the place of the committed ones.
	if err = cmp.Or(err, m.readEntries(segment.room(m.count))); err != nil {
		panic(fmt.Sprintf("raft: cannot decode a spool segment with a valid checksum: %v", err))
	}
	segment.extend(m.count)
	p.catchUp.setSegment(segment)
	return segment
}

// catchUp follows a peer that is behind the log in memory.
type catchUp struct {
	active  bool      // the peer has needed a snapshot, and has not caught up since
	loading bool      // the peer's state machine restores a snapshot
	outrun  bool      // this incarnation of the peer has used up the budget of a spool
	segment *entryLog // the part of the spool that the peer is getting; may be nil
	stride  stride
}

// stride is the last progress of a peer.
type stride struct {
	match  uint64
	offset int64
	at     instant
}

func (c *catchUp) begin()                       { c.active = true }
func (c *catchUp) end()                         { c.active = false }
func (c *catchUp) markOutrun()                  { c.outrun = true }
func (c *catchUp) setLoading(loading bool)      { c.loading = loading }
func (c *catchUp) setSegment(segment *entryLog) { c.segment = segment }

func (c *catchUp) noteProgress(s stride) {
	if s.match > c.stride.match || s.offset > c.stride.offset {
		c.stride = s
	}
}

// restart gives a new incarnation of the peer a new budget.
func (c *catchUp) restart() {
	c.outrun = false
	c.stride = stride{}
}
