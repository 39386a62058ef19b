package locking

import (
	"cmp"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// rangeTree is an interval tree of the requests for ranges: a treap in the order of their first keys. nil is empty.
type rangeTree struct {
	request     *request
	priority    uint64
	end         string // the greatest end in this subtree; empty is no end
	left, right *rangeTree
}

func compareStart(a, b *request) int {
	return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.arrival, b.arrival))
}

// with returns the tree with one more request.
func (n *rangeTree) with(r *request) *rangeTree {
	below, above := n.split(r)
	leaf := &rangeTree{request: r, priority: xxhash.Sum64(binary.BigEndian.AppendUint64(nil, r.arrival)), end: r.to}
	return below.join(leaf).join(above)
}

// without returns the tree without a request.
func (n *rangeTree) without(r *request) *rangeTree {
	below, above := n.split(r)
	return below.join(above)
}

// split returns the requests before r and the requests behind r.
func (n *rangeTree) split(r *request) (below, above *rangeTree) {
	switch {
	case n == nil:
		return nil, nil
	case n.request == r:
		return n.left, n.right
	case compareStart(n.request, r) < 0:
		n.right, above = n.right.split(r)
		return n.mend(), above
	}
	below, n.left = n.left.split(r)
	return below, n.mend()
}

// join appends a tree of later requests.
func (n *rangeTree) join(above *rangeTree) *rangeTree {
	switch {
	case n == nil || above == nil:
		return cmp.Or(n, above)
	case n.priority > above.priority:
		n.right = n.right.join(above)
		return n.mend()
	}
	above.left = n.join(above.left)
	return above.mend()
}

// mend computes the end after a change of the children.
func (n *rangeTree) mend() *rangeTree {
	n.end = n.request.to
	for _, child := range [...]*rangeTree{n.left, n.right} {
		if child != nil && n.end != "" && (child.end == "" || child.end > n.end) {
			n.end = child.end
		}
	}
	return n
}

// find is [table.find] for the ranges.
func (n *rangeTree) find(c claim, match func(*request) bool) bool {
	if n == nil || n.end != "" && n.end <= c.from {
		return false
	}
	if n.left.find(c, match) {
		return true
	}
	if start := n.request.from; start > c.from && !c.contains(start) { // this range and all later ones begin behind the claim
		return false
	}
	return n.request.overlaps(c) && match(n.request) || n.right.find(c, match)
}
