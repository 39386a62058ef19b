package hashring

import (
	"math"
	"slices"
)

// manyPicks is a number of picks for each partition, after which 98% of a node's picks repeat an earlier pick.
const manyPicks = 4

// stream is one node's sequence of picks. Pick j comes at a random time within [j, j+1) of the node's own pace.
type stream struct {
	hash   uint64
	weight float64
	next   uint64 // the number of the next pick
	end    uint64 // the number of the first pick after the current round

	// Only a node's first pick of a partition counts. A heavy node, or one of few nodes, can reach manyPicks.
	// From then on it tracks the open partitions that it has yet to pick, and stops when none is left.
	// Otherwise it would continue, with a million picks for each pick of a node with a millionth of its weight.
	unseen bitset
	over   bool // no later pick of the node can change the result
}

// random returns the bits of pick j. The high bits are the partition, and the low 32 bits give the time.
func (s *stream) random(j uint64) uint64 { return mix(s.hash ^ mix(j)) }

// time returns the time of pick j, whose bits are x.
func (s *stream) time(j, x uint64) float64 {
	return (float64(j) + float64(uint32(x))/(1<<32)) / s.weight
}

// begin prepares the node for a round that ends at the time now.
func (s *stream) begin(open bitset, partitions uint64, now float64) {
	s.end = uint64(s.weight*now) + 1
	if s.next < manyPicks*partitions || s.over {
		return
	}
	if s.unseen == nil {
		s.unseen = slices.Clone(open)
	}
	s.unseen.intersect(open)
	s.over = s.unseen.empty()
}

// busy reports whether the node has picks left in the current round.
func (s *stream) busy() bool { return !s.over && s.next < s.end }

// seek skips to the next pick of a wanted partition. It reports false at the end of the round or of the window.
// Most picks end in this loop. It is a function of its own, so that its variables stay in registers.
func (s *stream) seek(w *window, wanted bitset, shift uint) bool {
	end := min(s.end, w.end)
	if s.next >= end {
		return false
	}
	hash := s.hash
	shift %= 64 // spares the loop the test for an oversized shift
	for i, mixed := range w.mixed[s.next-w.first : end-w.first] {
		if wanted.has(mix(hash^mixed) >> 1 >> shift) {
			s.next += uint64(i)
			return true
		}
	}
	s.next = end
	return false
}

// window holds mix(j) for a range of pick numbers. That half of stream.random is the same for all nodes.
type window struct {
	first, end uint64
	mixed      [1024]uint64 // small enough for the first-level cache
}

// fill moves the window to the picks from first on. It stops before pick end, or when the window is full.
func (w *window) fill(first, end uint64) {
	w.first = first
	w.end = min(end, first+uint64(len(w.mixed)))
	for i := range w.mixed[:w.end-first] {
		w.mixed[i] = mix(first + uint64(i))
	}
}

// pace returns the picks that the streams make together in one unit of time.
func pace(streams []stream) (sum float64) {
	for i := range streams {
		if !streams[i].over {
			sum += streams[i].weight
		}
	}
	return sum
}

// horizon returns a time before which the streams have made all picks that matter.
func horizon(streams []stream) float64 {
	earliest := math.Inf(1)
	for i := range streams {
		if s := &streams[i]; !s.over {
			earliest = min(earliest, s.time(s.next, 0))
		}
	}
	return earliest
}
