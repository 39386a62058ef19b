package hashring

import (
	"iter"
	"math"
	"math/bits"
	"slices"
)

// A membership change affects a partition in two cases:
//   - One of its replicas leaves.
//   - A node that joins picks it no later than its last replica did.
//
// Such a partition is contested, and all nodes pick it again. Every other partition has the same first picks as before,
// so it keeps its replicas. A node whose weight changes leaves and joins.

// departed stands for the new rank of a node that has left.
const departed = math.MaxUint32

// inherit copies the old placement into s, and returns the contested partitions. Their entries in s mean nothing.
func inherit[N comparable](s *slots, old *placed[N, slots], members []member[N]) bitset {
	n := s.partitions()
	if len(old.members) == 0 || old.place.depth != s.depth {
		return fullBitset(n)
	}
	ranks, joined := compareMembers(old.members, members)
	contested := newBitset(n)
	s.copyRanks(old.place, ranks, contested)
	if !s.contest(joined, contested) {
		return fullBitset(n)
	}
	return contested
}

// compareMembers returns the new rank of each old member, and the streams of the members that join.
func compareMembers[N comparable](old, members []member[N]) (ranks []uint32, joined []stream) {
	ranks = slices.Repeat([]uint32{departed}, len(old))
	i := 0
	for rank := range members {
		m := &members[rank]
		for i < len(old) && old[i].before(m) < 0 {
			i++
		}
		if i < len(old) && old[i].name == m.name && old[i].weight == m.weight {
			ranks[i] = uint32(rank)
		} else {
			joined = append(joined, stream{hash: m.hash, weight: m.weight})
		}
	}
	return ranks, joined
}

// copyRanks copies slots of the same depth, with the new rank of each node. It adds the partitions that lose a replica
// to contested.
func (s *slots) copyRanks(old *slots, ranks []uint32, contested bitset) {
	copy(s.cutoffs, old.cutoffs)
	for partition := range uint64(s.partitions()) {
		rank := ranks[old.first(partition)]
		s.setFirst(partition, rank)
		if rank == departed {
			contested.add(partition)
		}
	}
	for i, was := range old.more {
		s.more[i] = ranks[was]
		if ranks[was] == departed {
			contested.add(uint64(i / s.depth))
		}
	}
}

// contest adds to contested the partitions that the joining nodes pick in time. It gives up and reports false when half
// of all partitions are contested. Little work is left to save then, and heavy or many nodes would pick for very long.
func (s *slots) contest(joined []stream, contested bitset) bool {
	horizon := slices.Max(s.cutoffs)
	spare := s.partitions()/2 - contested.count()
	for _, node := range joined {
		for j := uint64(0); spare >= 0; j++ {
			x := node.random(j)
			at := coarse(node.time(j, x))
			if at > horizon {
				break
			}
			if partition := x >> 1 >> s.shift; at <= s.cutoffs[partition] && !contested.has(partition) {
				contested.add(partition)
				spare--
			}
		}
	}
	return spare >= 0
}

// bitset is a set of the numbers below a fixed limit.
type bitset []uint64

func newBitset(limit int) bitset { return make(bitset, (limit+63)/64) }

func fullBitset(limit int) bitset {
	b := newBitset(limit)
	for i := range b {
		b[i] = math.MaxUint64 >> max(64*(i+1)-limit, 0)
	}
	return b
}

func (b bitset) has(i uint64) bool { return b[i/64]&(1<<(i%64)) != 0 }

func (b bitset) add(i uint64) { b[i/64] |= 1 << (i % 64) }

func (b bitset) remove(i uint64) { b[i/64] &^= 1 << (i % 64) }

// intersect removes the numbers that are missing from other, which has the same limit.
func (b bitset) intersect(other bitset) {
	for i := range b {
		b[i] &= other[i]
	}
}

func (b bitset) empty() bool {
	return !slices.ContainsFunc(b, func(word uint64) bool { return word != 0 })
}

func (b bitset) count() (n int) {
	for _, word := range b {
		n += bits.OnesCount64(word)
	}
	return n
}

// all yields the numbers in rising order.
func (b bitset) all() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i, word := range b {
			for ; word != 0; word &= word - 1 {
				if !yield(uint64(64*i + bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}
