package quorum

import (
	"iter"
	"math/bits"
)

// MaxNodes is the highest number of nodes in a System: the number of bits in a Set.
const MaxNodes = 64

// Set is a set of nodes as bits. Bit i stands for node i of Nodes, of the System that created the
// Set.
type Set uint64

// Len returns the number of nodes in the set.
func (s Set) Len() int { return bits.OnesCount64(uint64(s)) }

// Has reports whether node i is in the set.
func (s Set) Has(i int) bool { return s>>uint(i)&1 == 1 }

// With returns the set with node i added; i must be below MaxNodes.
func (s Set) With(i int) Set { return s | 1<<uint(i) }

// Without returns the set without node i.
func (s Set) Without(i int) Set { return s &^ (1 << uint(i)) }

// All yields the nodes of the set, lowest first.
func (s Set) All() iter.Seq[int] {
	return func(yield func(int) bool) {
		for rest := s; rest != 0; rest &= rest - 1 {
			if !yield(bits.TrailingZeros64(uint64(rest))) {
				return
			}
		}
	}
}

// first returns the set of nodes 0 to n-1.
func first(n int) Set {
	if n >= MaxNodes {
		return ^Set(0)
	}
	return 1<<uint(n) - 1
}
