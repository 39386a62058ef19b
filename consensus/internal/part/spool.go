package part

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
)

// Spool keeps the committed entries that have left the memory, for a peer that catches up. Its segments are consecutive, and the
// log in memory follows the last one. Each segment is a file beside the snapshots, so a Spool works with any Journal, and does not
// lengthen a replay. No record names these files, and a restart removes them.
//
// A Spool has a budget. Each added byte spends one byte, and each released byte returns only half a byte. When the budget runs
// low, the writers are slowed. So the peer gains on them, even if it is no faster than the cluster.
type Spool struct {
	Out    *coterie.Outbox
	Seed   uint64 // makes the names of this incarnation unique
	Memory int    // the bytes of log that the node keeps in memory; all sizes follow from it

	segments []*segment
	serial   uint64
	bytes    int64
	spent    int64
	pace     replica.Pace
}

// segment holds the entries after one index and through another, as its protocol encodes them.
type segment struct {
	id, after, last  uint64
	file             consensus.Snapshot
	data             []byte // nil while it is only on the disk
	written, reading bool
}

const (
	spoolID = 1 << 63 // marks the IDs of the events, which snapshots use too

	spoolFactor      = 16 // the budget in multiples of Memory, for a large state
	smallSpoolFactor = 4  // the same for a state that is cheap to send again
	cachedSegments   = 4

	paceHorizon = 30 * time.Second // slowed writers would spend the rest of the budget in this time
	paceFloor   = 32               // the pace is never below that for this part of the budget
)

// SegmentBytes returns the usual size of a segment.
func (s *Spool) SegmentBytes() int { return min(s.Memory/16, 4<<20) }

// Bytes returns the size of all segments.
func (s *Spool) Bytes() int64 { return s.bytes }

// Start returns the index after which the entries are here or in memory. The memory has them after logStart.
func (s *Spool) Start(logStart uint64) uint64 {
	if len(s.segments) == 0 {
		return logStart
	}
	return s.segments[0].after
}

// Add writes the entries after one index and through another. The function encode returns the segment that follows an index.
func (s *Spool) Add(after, through uint64, encode func(after uint64) (data []byte, last uint64)) {
	unwritten := 0
	for _, g := range s.segments {
		if !g.written {
			unwritten += len(g.data)
		}
	}
	if unwritten > 2*s.Memory {
		s.fail("the disk is too slow for it")
		return
	}
	for after < through {
		data, last := encode(after)
		s.serial++
		name := fmt.Sprintf("%s%016x-%x", replica.SpoolPrefix, s.Seed, s.serial)
		file := consensus.Snapshot{Name: name, Size: int64(len(data)), Checksum: xxhash.Sum64(data)}
		s.segments = append(s.segments, &segment{id: spoolID | s.serial, after: after, last: last, file: file, data: data})
		s.bytes += file.Size
		s.spent += file.Size
		s.Out.Emit(consensus.WriteChunk{ID: spoolID | s.serial, Snapshot: file, Data: data})
		after = last
	}
}

// Get returns the segment with the entry at an index. It returns nil while the segment is being read.
func (s *Spool) Get(index uint64) []byte {
	i := slices.IndexFunc(s.segments, func(g *segment) bool { return index <= g.last })
	for _, g := range s.segments[i:min(i+2, len(s.segments))] {
		if g.data == nil && !g.reading {
			g.reading = true
			s.Out.Emit(consensus.ReadChunk{ID: g.id, Name: g.file.Name, Limit: int(g.file.Size)})
		}
	}
	return s.segments[i].data
}

// Owns reports whether the ID of a ChunkRead or ChunkWritten belongs to a Spool.
func (*Spool) Owns(id uint64) bool { return id&spoolID != 0 }

func (s *Spool) find(id uint64) *segment {
	if i := slices.IndexFunc(s.segments, func(g *segment) bool { return g.id == id }); i >= 0 {
		return s.segments[i]
	}
	return nil
}

// ChunkWritten takes the response to a WriteChunk.
func (s *Spool) ChunkWritten(id uint64, err error) {
	switch g := s.find(id); {
	case g == nil:
	case err != nil:
		s.fail("it cannot be written; check the disk")
	default:
		g.written, g.data = true, nil
	}
}

// ChunkRead takes the response to a ReadChunk.
func (s *Spool) ChunkRead(id uint64, data []byte, err error) {
	g := s.find(id)
	if g == nil {
		return
	}
	// The peer would apply a damaged segment as committed entries, and its state would diverge.
	if err != nil || xxhash.Sum64(data) != g.file.Checksum {
		s.fail("it is damaged or gone; check the disk")
		return
	}
	cached := 1
	for _, other := range slices.Backward(s.segments) {
		if other.written && other.data != nil {
			if cached++; cached > cachedSegments {
				other.data = nil
			}
		}
	}
	g.reading, g.data = false, data
}

// Release removes the segments that end at an index or before it.
func (s *Spool) Release(through uint64) {
	for len(s.segments) > 0 && s.segments[0].last <= through {
		file := s.segments[0].file
		s.bytes -= file.Size
		s.spent -= file.Size / 2
		s.Out.Emit(consensus.Superseded{Name: file.Name})
		s.segments = slices.Delete(s.segments, 0, 1)
	}
}

// Clear removes all segments, and renews the budget.
func (s *Spool) Clear() {
	s.Release(^uint64(0))
	s.spent = 0
	s.setPace(0)
}

func (s *Spool) fail(reason string) {
	s.Out.Emit(replica.Warning{Text: "the log for a peer that catches up is dropped, so the peer needs another snapshot: " + reason})
	s.Clear()
}

// Active reports whether any budget is spent. Then call Regulate or Clear from time to time.
func (s *Spool) Active() bool { return s.spent > 0 }

// Regulate keeps the budget, and reports whether it was used up. It slows the writers only for a large state, and only for a
// peer that deserves it, which may be "". That is a peer that has needed a snapshot, advances, and has not used up a budget before.
// So a slow or stuck minority does not set the rate of the cluster for long.
func (s *Spool) Regulate(state State, deserving coterie.NodeID) (usedUp bool) {
	budget := smallSpoolFactor * int64(s.Memory)
	if s.Large(state) {
		budget = max(spoolFactor*int64(s.Memory), 2*state.Bytes)
	}
	switch left := budget - s.spent; {
	case left < 0:
		s.fail("the peer is too slow for the writes; check its disk and its link")
		return true
	case left < budget/2 && deserving != "" && s.Large(state):
		if s.pace == 0 {
			s.Out.Emit(replica.Warning{Text: "writes are slowed until a peer has caught up", Peer: deserving, Err: errPace})
		}
		s.setPace(replica.Pace(max(left, budget/paceFloor)/int64(paceHorizon/time.Second) + 1))
	default:
		s.setPace(0)
	}
	return false
}

var errPace = errors.New("the log that is kept for it grows too fast; wait, or stop that peer")

func (s *Spool) setPace(pace replica.Pace) {
	if pace != s.pace {
		s.pace = pace
		s.Out.Emit(pace)
	}
}

// State describes the cost of a snapshot.
type State struct {
	Durable bool  // the state is in a database
	Bytes   int64 // the size of the last whole snapshot
}

// Note takes the newest snapshot.
func (s *State) Note(snapshot consensus.Snapshot) {
	if !replica.IsStub(snapshot.Name) {
		s.Bytes = snapshot.Size
	}
}

// Large reports whether a snapshot costs more than the log in memory.
func (s *Spool) Large(state State) bool { return state.Durable || state.Bytes > int64(s.Memory) }
