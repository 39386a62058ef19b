package dgc

import (
	"github.com/coterie-go/coterie/internal/enum"
)

// Method is a way to track references. Weighted and Generational do not tell the owner of a copy, so no decrement can overtake an increment.
type Method uint8

// The methods. The package comment compares them.
const (
	Weighted     Method = iota // a copy takes half of the weight of its original
	Generational               // a copy belongs to the next generation, and its original counts it
	Timestamped                // the owner lists the holders, and a logical time orders the messages of each holder
)

// String returns a name such as "weighted".
func (m Method) String() string { return enum.Name(m, "weighted", "generational", "timestamped") }

// fullWeight is the weight of a new reference, and of each grant.
const fullWeight = 1 << 24

// count is the part of a reference that its owner gets back. Weighted uses the weight alone. With Generational the
// weight is always 1. Timestamped counts nothing: its reports carry their logical time as the generation.
type count struct{ weight, generation, copies uint64 }

func (m Method) first() count {
	if m == Weighted {
		return count{weight: fullWeight}
	}
	return count{weight: 1}
}

// copy returns the count of a new reference. It returns false if the original must ask for more weight.
func (m Method) copy(original *count) (count, bool) {
	if m == Generational {
		original.copies++
		return count{weight: 1, generation: original.generation + 1}, true
	}
	half := original.weight / 2
	original.weight -= half
	return count{weight: half}, half > 0
}

// ledger holds the outstanding weight of each generation, modulo 2^64 and without zeros. An entry is below zero if a
// copy returns before its original. The ledger is empty exactly if no reference is left.
type ledger map[uint64]uint64

func (l ledger) add(generation, weight uint64) {
	if l[generation] += weight; l[generation] == 0 {
		delete(l, generation)
	}
}

func (l ledger) takeBack(c count) {
	l.add(c.generation, -c.weight)
	l.add(c.generation+1, c.copies)
}
