package hashring

import (
	"math"
	"math/bits"
	"slices"
)

// draw is the state while the nodes draw the contested partitions of a Table. It ignores the draws of other partitions.
// A slot is the position of a partition among the contested partitions.
type draw struct {
	partitions uint64 // the partitions of the whole table
	shift      uint
	contested  bitset
	before     []uint32 // for each word of contested, the set bits in the earlier words

	depth int
	when  []float64 // the first draws of each slot, sorted, depth side by side
	who   []uint32
	last  []float64 // the latest of when for each slot; apart, because most draws need nothing else
	open  int       // the slots that lack a draw
}

func newDraw(s *slots, contested bitset) *draw {
	d := &draw{partitions: uint64(s.partitions()), shift: s.shift, contested: contested, depth: s.depth + 1}
	d.before = make([]uint32, len(contested))
	for i, word := range contested {
		d.before[i] = uint32(d.open)
		d.open += bits.OnesCount64(word)
	}
	never := []float64{math.Inf(1)}
	d.when = slices.Repeat(never, d.open*d.depth)
	d.who = make([]uint32, d.open*d.depth)
	d.last = slices.Repeat(never, d.open)
	return d
}

// slot returns the slot of a contested partition.
func (d *draw) slot(partition uint64) uint64 {
	earlier := d.contested[partition/64] & (1<<(partition%64) - 1)
	return uint64(d.before[partition/64]) + uint64(bits.OnesCount64(earlier))
}

// run lets the nodes draw until no later draw can change the result. The streams are in the order of the ranks.
func (d *draw) run(streams []stream) {
	now := 0.0
	for d.open > 0 {
		pace := 0.0
		for i := range streams {
			if !streams[i].over() {
				pace += streams[i].weight
			}
		}
		now += float64(d.partitions) / pace / 2
		for i := range streams {
			streams[i].until(d, uint32(i), uint64(streams[i].weight*now))
		}
	}
	latest := 0.0
	for _, t := range d.last {
		latest = max(latest, t)
	}
	for i := range streams {
		streams[i].until(d, uint32(i), uint64(streams[i].weight*latest)+1)
	}
}

// take records a draw among the first draws of its slot. If two draws have the same time, the lower rank comes first.
func (d *draw) take(slot int, at float64, node uint32) {
	when, who := d.when[slot*d.depth:(slot+1)*d.depth], d.who[slot*d.depth:(slot+1)*d.depth]
	i := 0
	for ; i < d.depth && (when[i] < at || when[i] == at && who[i] <= node); i++ {
		if who[i] == node {
			return // it has drawn this one before
		}
	}
	if i == d.depth {
		return
	}
	lacked := math.IsInf(when[d.depth-1], 1)
	copy(when[i+1:], when[i:])
	copy(who[i+1:], who[i:])
	when[i], who[i] = at, node
	d.last[slot] = when[d.depth-1]
	if lacked && !math.IsInf(d.last[slot], 1) {
		d.open--
	}
}

// store writes the replicas of the contested partitions into the layout for lookups.
func (d *draw) store(s *slots) {
	slot := 0
	for partition := range d.contested.all() {
		who := d.who[slot*d.depth : (slot+1)*d.depth]
		s.setFirst(partition, who[0])
		copy(s.more[int(partition)*s.depth:], who[1:])
		s.cutoffs[partition] = coarse(d.last[slot])
		slot++
	}
}

// stream is one node's sequence of draws. Draw j comes at a random time within [j, j+1) of the node's own pace.
type stream struct {
	hash   uint64
	weight float64
	next   uint64

	// Only a node's first draw of a partition counts. A heavy node, or one of few nodes, can draw as often as there are
	// partitions. From then on it marks each slot that it draws, and stops when all are marked.
	// Otherwise it would continue, with a million draws for each draw of a node with a millionth of its weight.
	seen bitset
	left int // the slots that are not marked
}

// random returns the bits of draw j. The high bits are the partition, and the low 32 bits give the time.
func (s *stream) random(j uint64) uint64 { return mix(s.hash ^ mix(j)) }

// time returns the time of draw j, whose bits are x.
func (s *stream) time(j, x uint64) float64 {
	return (float64(j) + float64(uint32(x))/(1<<32)) / s.weight
}

func (s *stream) over() bool { return s.seen != nil && s.left == 0 }

// until makes the node's draws before draw end.
func (s *stream) until(d *draw, node uint32, end uint64) {
	j, whole := s.next, uint64(len(d.last)) == d.partitions
	for ; j < end && !s.over(); j++ {
		x := s.random(j)
		slot := x >> 1 >> d.shift // the partition; in a draw of the whole table it is also the slot
		if !whole {
			if !d.contested.has(slot) {
				continue
			}
			slot = d.slot(slot)
		}
		if j >= d.partitions && !s.mark(slot, len(d.last)) {
			continue
		}
		if at := s.time(j, x); at <= d.last[slot] {
			d.take(int(slot), at, node)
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
