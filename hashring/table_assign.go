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

	depth int
	when  []float64 // the first picks of each slot, sorted, depth side by side
	who   []uint32
	last  []float64 // the latest of when for each slot; apart, because most picks need nothing else
	open  int       // the slots that lack a pick
}

func newAssignment(s *slots, contested bitset) *assignment {
	a := &assignment{partitions: uint64(s.partitions()), shift: s.shift, contested: contested, depth: s.depth + 1}
	a.before = make([]uint32, len(contested))
	for i, word := range contested {
		a.before[i] = uint32(a.open)
		a.open += bits.OnesCount64(word)
	}
	never := []float64{math.Inf(1)}
	a.when = slices.Repeat(never, a.open*a.depth)
	a.who = make([]uint32, a.open*a.depth)
	a.last = slices.Repeat(never, a.open)
	return a
}

// slot returns the slot of a contested partition.
func (a *assignment) slot(partition uint64) uint64 {
	earlier := a.contested[partition/64] & (1<<(partition%64) - 1)
	return uint64(a.before[partition/64]) + uint64(bits.OnesCount64(earlier))
}

// run lets the nodes pick until no later pick can change the result. The streams are in the order of the ranks.
func (a *assignment) run(streams []stream) {
	now := 0.0
	for a.open > 0 {
		pace := 0.0
		for i := range streams {
			if !streams[i].over() {
				pace += streams[i].weight
			}
		}
		now += float64(a.partitions) / pace / 2
		for i := range streams {
			streams[i].until(a, uint32(i), uint64(streams[i].weight*now))
		}
	}
	latest := 0.0
	for _, t := range a.last {
		latest = max(latest, t)
	}
	for i := range streams {
		streams[i].until(a, uint32(i), uint64(streams[i].weight*latest)+1)
	}
}

// take records a pick among the first picks of its slot. If two picks have the same time, the lower rank comes first.
func (a *assignment) take(slot int, at float64, node uint32) {
	when, who := a.when[slot*a.depth:(slot+1)*a.depth], a.who[slot*a.depth:(slot+1)*a.depth]
	i := 0
	for ; i < a.depth && (when[i] < at || when[i] == at && who[i] <= node); i++ {
		if who[i] == node {
			return // it has picked this one before
		}
	}
	if i == a.depth {
		return
	}
	lacked := math.IsInf(when[a.depth-1], 1)
	copy(when[i+1:], when[i:])
	copy(who[i+1:], who[i:])
	when[i], who[i] = at, node
	a.last[slot] = when[a.depth-1]
	if lacked && !math.IsInf(a.last[slot], 1) {
		a.open--
	}
}

// store writes the replicas of the contested partitions into the layout for lookups.
func (a *assignment) store(s *slots) {
	slot := 0
	for partition := range a.contested.all() {
		who := a.who[slot*a.depth : (slot+1)*a.depth]
		s.setFirst(partition, who[0])
		copy(s.more[int(partition)*s.depth:], who[1:])
		s.cutoffs[partition] = coarse(a.last[slot])
		slot++
	}
}

// stream is one node's sequence of picks. Pick j comes at a random time within [j, j+1) of the node's own pace.
type stream struct {
	hash   uint64
	weight float64
	next   uint64

	// Only a node's first pick of a partition counts. A heavy node, or one of few nodes, can pick as often as there are
	// partitions. From then on it marks each slot that it picks, and stops when all are marked.
	// Otherwise it would continue, with a million picks for each pick of a node with a millionth of its weight.
	seen bitset
	left int // the slots that are not marked
}

// random returns the bits of pick j. The high bits are the partition, and the low 32 bits give the time.
func (s *stream) random(j uint64) uint64 { return mix(s.hash ^ mix(j)) }

// time returns the time of pick j, whose bits are x.
func (s *stream) time(j, x uint64) float64 {
	return (float64(j) + float64(uint32(x))/(1<<32)) / s.weight
}

func (s *stream) over() bool { return s.seen != nil && s.left == 0 }

// until makes the node's picks before pick end.
func (s *stream) until(a *assignment, node uint32, end uint64) {
	j, whole := s.next, uint64(len(a.last)) == a.partitions
	for ; j < end && !s.over(); j++ {
		x := s.random(j)
		slot := x >> 1 >> a.shift // the partition; when the whole table is assigned it is also the slot
		if !whole {
			if !a.contested.has(slot) {
				continue
			}
			slot = a.slot(slot)
		}
		if j >= a.partitions && !s.mark(slot, len(a.last)) {
			continue
		}
		if at := s.time(j, x); at <= a.last[slot] {
			a.take(int(slot), at, node)
		}
	}
	s.next = j
}

// mark marks one of so many slots as seen, and reports whether the mark is new.
func (s *stream) mark(slot uint64, slots int) bool {
	if s.seen == nil {
		s.seen = newBitset(slots)
		s.left = slots
	}
	if s.seen.has(slot) {
		return false
	}
	s.seen.add(slot)
	s.left--
	return true
}
