package merkle

import (
	"fmt"
	"iter"
)

// Side says where a differing key is.
type Side uint8

// The sides of a Difference.
const (
	Left  Side = iota + 1 // only in the first tree, or in the initiator's tree
	Right                 // only in the second tree, or the peer's
	Both                  // in both, with different versions
)

// String returns "left", "right" or "both".
func (s Side) String() string {
	switch s {
	case Left:
		return "left"
	case Right:
		return "right"
	case Both:
		return "both"
	}
	return fmt.Sprintf("side(%d)", uint8(s))
}

// Difference is a key in which two trees differ.
type Difference struct {
	Key  string
	Side Side
}

// Diff yields the keys in which two trees differ, ordered by [Tree.Place]. It descends only where fingerprints differ:
// d differences between trees of n keys take O(d log n). It panics if the trees do not have the same Config.
// The loop may repair either tree.
func Diff(a, b *Tree) iter.Seq2[string, Side] {
	if a.hasher != b.hasher {
		panic("merkle: Diff of trees whose Config differs")
	}
	return func(yield func(string, Side) bool) { eachDifference(a, b, yield) }
}

// diff compares two branches that have the places of own, and may skip the places below from. It returns false if yield did.
func diff(a, b *branch, own span, from uint64, yield func(*item, Side) bool) bool {
	rest := span{from, own.high}
	switch {
	case a.sum == b.sum:
		return true
	case b.sum.Count == 0:
		return a.walk(own, rest, func(it *item) bool { return yield(it, Left) })
	case a.sum.Count == 0:
		return b.walk(own, rest, func(it *item) bool { return yield(it, Right) })
	case a.node == nil && b.node == nil:
		return compare(a.items, b.items, yield)
	}
	width := own.size() / fanOut
	for i := range uint64(fanOut) {
		part := span{own.low + i*width, own.low + (i+1)*width}
		if part.high > from && !diff(a.part(i, part), b.part(i, part), part, from, yield) {
			return false
		}
	}
	return true
}

// part returns a child of an inner node. For a page it returns the child that a split would make.
func (b *branch) part(i uint64, s span) *branch {
	if b.node != nil {
		return &b.node[i]
	}
	items := within(b.items, s)
	return &branch{items: items, sum: sum(items)}
}

// compare yields the differences of two sorted runs of items. It returns false if yield did.
func compare(a, b []item, yield func(*item, Side) bool) bool {
	for len(a) > 0 || len(b) > 0 {
		order := 0
		switch {
		case len(b) == 0:
			order = -1
		case len(a) == 0:
			order = 1
		default:
			order = a[0].compare(b[0].place, b[0].key)
		}
		var ok bool
		switch {
		case order < 0:
			ok, a = yield(&a[0], Left), a[1:]
		case order > 0:
			ok, b = yield(&b[0], Right), b[1:]
		default:
			ok = a[0].digest == b[0].digest || yield(&a[0], Both)
			a, b = a[1:], b[1:]
		}
		if !ok {
			return false
		}
	}
	return true
}
