package hashring

import (
	"math"
	"math/bits"
	"slices"
)

// assignment is the state while the nodes pick the contested partitions of a Table. It ignores picks of other
// partitions.
// A slot is the position of a partition among the contested partitions.
type assignment struct {
	partitions uint64 // the partitions of the whole table
	shift      uint
	contested  bitset
	before     []uint32 // for each word of contested, the set bits in the earlier words

	// open has the contested partitions that a later pick may still change. Most picks hit another partition. They need
	// only this set, which fits into the processor's cache.
	open bitset

	depth  int
	places []place // the first picks of each slot, sorted, depth side by side
}

// place is a node's first pick of a partition. The time is split, because 64 bits would pad the struct to 16 bytes.
type place struct {
	low, high uint32
	node      uint32
}

// nobody is the node of a vacant place.
const nobody = math.MaxUint32

// exactTime holds the bits of a float64. Times are never negative, so the bits have the same order as the times.
type exactTime uint64

// never is the time of a vacant place: the bits of positive infinity.
const never exactTime = 0x7ff << 52

func exact(at float64) exactTime { return exactTime(math.Float64bits(at)) }

func newPlace(at exactTime, node uint32) place {
	return place{low: uint32(at), high: uint32(at >> 32), node: node}
}

func (p *place) time() exactTime { return exactTime(p.low) | exactTime(p.high)<<32 }

func newAssignment(s *slots, contested bitset) *assignment {
	a := &assignment{partitions: uint64(s.partitions()), shift: s.shift, contested: contested, depth: s.depth + 1}
	a.open = slices.Clone(contested)
	a.before = make([]uint32, len(contested))
	count := 0
	for i, word := range contested {
		a.before[i] = uint32(count)
		count += bits.OnesCount64(word)
	}
	a.places = slices.Repeat([]place{newPlace(never, nobody)}, count*a.depth)
	return a
}

// slot returns the slot of a contested partition.
func (a *assignment) slot(partition uint64) int {
	earlier := a.contested[partition/64] & (1<<(partition%64) - 1)
	return int(a.before[partition/64]) + bits.OnesCount64(earlier)
}

// last returns the time of the last place of a slot. A vacant place has the time never.
func (a *assignment) last(slot int) exactTime { return a.places[(slot+1)*a.depth-1].time() }

// run lets the nodes pick until no later pick can change the result. The streams are in the order of the ranks.
func (a *assignment) run(streams []stream) {
	busy := make([]uint32, 0, len(streams))
	now := 0.0
	if a.sweep(streams) {
		now = horizon(streams)
		a.settle(exact(now))
	}
	for !a.open.empty() {
		now += float64(a.partitions) / pace(streams)
		a.round(streams, now, busy)
		a.settle(exact(horizon(streams)))
	}
}

// round lets every node make its picks up to the time now. The result does not depend on the order of the nodes. So the
// round goes by pick numbers, and nodes of similar weights share one window. busy is an empty buffer for ranks.
func (a *assignment) round(streams []stream, now float64, busy []uint32) {
	for i := range streams {
		streams[i].begin(a.open, a.partitions, now)
		if streams[i].busy() {
			busy = append(busy, uint32(i))
		}
	}
	var w window
	for len(busy) > 0 {
		first, end := uint64(math.MaxUint64), uint64(0)
		for _, node := range busy {
			first = min(first, streams[node].next)
			end = max(end, streams[node].end)
		}
		w.fill(first, end)
		for _, node := range busy {
			a.advance(&streams[node], node, &w)
		}
		busy = slices.DeleteFunc(busy, func(node uint32) bool { return !streams[node].busy() })
	}
}

// settle closes the partitions whose places were all taken before the horizon. A pick at the horizon itself could
// still win a tie.
func (a *assignment) settle(horizon exactTime) {
	for i, word := range a.open {
		var settled uint64
		for ; word != 0; word &= word - 1 {
			if a.last(a.slot(uint64(64*i+bits.TrailingZeros64(word)))) < horizon {
				settled |= word & -word
			}
		}
		a.open[i] &^= settled
	}
}

// advance makes the node's picks of this round that lie in the window.
func (a *assignment) advance(s *stream, node uint32, w *window) {
	wanted := a.open
	if s.unseen != nil {
		wanted = s.unseen
	}
	for s.seek(w, wanted, a.shift) {
		x := s.random(s.next)
		partition := x >> 1 >> a.shift
		a.take(a.slot(partition), exact(s.time(s.next, x)), node)
		if s.unseen != nil {
			s.unseen.remove(partition)
		}
		s.next++
	}
}

// take records a pick among the first picks of its slot. If two picks have the same time, the lower rank comes first.
func (a *assignment) take(slot int, at exactTime, node uint32) {
	places := a.places[slot*a.depth : (slot+1)*a.depth]
	for i := range places {
		p := &places[i]
		if p.node == node {
			return // it has picked this one before
		}
		if at < p.time() || at == p.time() && node < p.node {
			moved := newPlace(at, node)
			for ; i < len(places); i++ {
				places[i], moved = moved, places[i]
			}
			return
		}
	}
}

// store writes the replicas of the contested partitions into the layout for lookups.
func (a *assignment) store(s *slots) {
	slot := 0
	for partition := range a.contested.all() {
		places := a.places[slot*a.depth : (slot+1)*a.depth]
		s.setFirst(partition, places[0].node)
		for i, p := range places[1:] {
			s.more[int(partition)*s.depth+i] = p.node
		}
		s.cutoffs[partition] = coarse(math.Float64frombits(uint64(a.last(slot))))
		slot++
	}
}
