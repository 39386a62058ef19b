package paxos

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// spooledLog continues the log backwards, on the disk, for the nodes that learn from this node. A Core without a Node has none.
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
		Spool:      part.Spool{Out: &st.out, Seed: cfg.Seed, Memory: max(4*cfg.TrailingBytes, int(cmp.Or(cfg.Driver.SnapshotBytes, 64<<20)))},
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
	next     uint64 // the first slot of the answers that wait
	waits    uint64 // the answers that it gets when the disk has read a segment
}

// stragglerTimeouts is for how many election time-outs a straggler may be silent, for example during a restart.
const stragglerTimeouts = 30

func (s *spooledLog) logStart() uint64 { return s.Start(s.state.log.start) }

func (s *spooledLog) noteSnapshot(snapshot consensus.Snapshot) { s.machine.Note(snapshot) }

func (s *spooledLog) forgetStragglers() { clear(s.stragglers) }

// noteStraggler takes a question for slots, or for the named snapshot.
// The wait for a whole snapshot counts as progress, because the straggler is not to blame for it.
func (s *spooledLog) noteStraggler(id coterie.NodeID, after uint64, offset int64, snapshot string) {
	if !s.state.cfg.driven {
		return
	}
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

// sendChosen sends the chosen values from a slot on, in at most so many answers.
// The answers end at the last chosen slot. The receiver would apply a later value too, although another ballot may replace it.
func (s *spooledLog) sendChosen(to coterie.NodeID, first, answers uint64) {
	var log *slotLog
	for ; answers > 0 && first <= s.state.chosen; answers-- {
		if log == nil || first > log.last() {
			log = s.logWith(first)
		}
		if log == nil {
			p := s.stragglers[to]
			p.next = first
			p.waits = answers
			return
		}
		var payload []byte
		payload, first = s.state.net.encodeRun(log, kindChosen, s.state.promised, first, min(s.state.chosen, log.last()))
		s.state.out.Send(to, payload)
	}
}

// resumeAnswers sends the answers that have waited for the disk.
func (s *spooledLog) resumeAnswers() {
	for _, id := range slices.Sorted(maps.Keys(s.stragglers)) {
		p := s.stragglers[id]
		answers := p.waits
		p.waits = 0
		if p.next > s.logStart() {
			s.sendChosen(id, p.next, answers)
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
