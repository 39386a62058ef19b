package kv

import (
	"iter"
	"math"
	"slices"
)

// node is the root of a B+-tree of items, ordered by key. Nil is the empty tree. Trees share nodes, and only the edition
// that made a node changes it. So a finished tree never changes, and freezing it is free.
//
// All leaves have the same depth. A node has minWidth to maxWidth items or children. A root may have fewer, down to one item
// or two children. The trees of a segment can have a key several times; they are only read.
type node struct {
	first    *item // the item with the least key in the tree
	summary        // sums up the whole tree
	items    []*item
	children []*node // nil in a leaf
	edition  edition
}

const (
	maxWidth = 32
	minWidth = 12 // less than half, so that a removal does not undo a split
)

// summary describes a set of items.
type summary struct {
	keys           int
	hashes         uint64 // the sum of KV.hash; see digest
	oldest, newest uint64 // the least and the largest Mod
	bytes          int64  // as KV.size counts them
	keyBytes       int64  // the bytes of the keys alone
}

func (it *item) summary() summary {
	return summary{keys: 1, hashes: it.hash, oldest: it.mod, newest: it.mod, bytes: it.size(), keyBytes: int64(it.keyBytes)}
}

func (s *summary) add(o summary) {
	s.keys += o.keys
	s.hashes += o.hashes
	s.bytes += o.bytes
	s.keyBytes += o.keyBytes
	s.oldest, s.newest = min(s.oldest, o.oldest), max(s.newest, o.newest)
}

// summarize computes first and summary from the items or children. There must be some.
func (n *node) summarize() *node {
	s := summary{oldest: math.MaxUint64}
	for _, it := range n.items {
		s.add(it.summary())
	}
	for _, child := range n.children {
		s.add(child.summary)
	}
	n.summary, n.first = s, n.firstOf(0)
	return n
}

func (n *node) leaf() bool { return n.children == nil }

func (n *node) width() int { return len(n.items) + len(n.children) }

// firstOf returns an item of a leaf, or the first item of a child.
func (n *node) firstOf(i int) *item {
	if n.leaf() {
		return n.items[i]
	}
	return n.children[i].first
}

func (n *node) len() int {
	if n == nil {
		return 0
	}
	return n.keys
}

// size is how many bytes the tree counts in the limits.
func (n *node) size() int64 {
	if n == nil {
		return 0
	}
	return n.bytes
}

// below returns how many items or children begin below a key, and whether the next one begins with the key.
func (n *node) below(key string) (i int, found bool) {
	for end := n.width(); i < end; {
		if middle := int(uint(i+end) / 2); n.firstOf(middle).key() < key {
			i = middle + 1
		} else {
			end = middle
		}
	}
	return i, i < n.width() && n.firstOf(i).key() == key
}

// get returns nil if the key is not there.
func (n *node) get(key string) *item {
	for n != nil {
		i, found := n.below(key)
		if found {
			return n.firstOf(i)
		}
		if i == 0 || n.leaf() {
			break
		}
		n = n.children[i-1]
	}
	return nil
}

// rank is how many keys are below the key.
func (n *node) rank(key string) (rank int) {
	for n != nil {
		i, _ := n.below(key)
		if i == 0 || n.leaf() {
			return rank + i
		}
		for _, child := range n.children[:i-1] {
			rank += child.keys
		}
		n = n.children[i-1]
	}
	return 0
}

// narrow returns the lowest node that has all items of a span, or nil if it has seen that there are none.
func (n *node) narrow(s Span) *node {
	for n != nil {
		from, to := n.within(s)
		if from >= to {
			return nil
		}
		if n.leaf() || to-from > 1 {
			break
		}
		n = n.children[from]
	}
	return n
}

// within returns the range of the items in a span, or of the children that can have such items.
func (n *node) within(s Span) (from, to int) {
	from, _ = n.below(s.From)
	switch {
	case s.To == "":
		to = n.width()
	case from == n.width() || n.firstOf(from).key() >= s.To: // most spans are short
		to = from
	default:
		to, _ = n.below(s.To)
	}
	if !n.leaf() {
		from = max(from-1, 0)
	}
	return from, to
}

// count is how many keys are in the span.
func (n *node) count(s Span) int {
	n = n.narrow(s)
	end := n.len()
	if s.To != "" {
		end = n.rank(s.To)
	}
	return max(0, end-n.rank(s.From))
}

// nth returns the item that has so many before it; there must be one.
func (n *node) nth(before int) *item {
	for !n.leaf() {
		i := 0
		for ; before >= n.children[i].keys; i++ {
			before -= n.children[i].keys
		}
		n = n.children[i]
	}
	return n.items[before]
}

// scan selects the items of a span that were written after one revision and up to another.
type scan struct {
	Span
	after, through uint64
	descending     bool
}

func scanOf(s Span, descending bool) scan {
	return scan{Span: s, through: math.MaxUint64, descending: descending}
}

// all yields the items of the span by ascending key, or descending.
func (n *node) all(s Span, descending bool) iter.Seq[*item] {
	return func(yield func(*item) bool) { n.walk(scanOf(s, descending), yield) }
}

// walk yields the items of a scan, and reports whether yield has accepted all. It skips each subtree whose items are all too
// old or all too new.
func (n *node) walk(s scan, yield func(*item) bool) bool {
	if n == nil || n.newest <= s.after || n.oldest > s.through {
		return true
	}
	from, to := n.within(s.Span)
	for step := range to - from {
		i := from + step
		if s.descending {
			i = to - 1 - step
		}
		if !n.leaf() {
			if !n.children[i].walk(s, yield) {
				return false
			}
		} else if it := n.items[i]; it.mod > s.after && it.mod <= s.through && !yield(it) {
			return false
		}
	}
	return true
}

// any reports whether the scan has an item.
func (n *node) any(s scan) bool { return !n.walk(s, func(*item) bool { return false }) }

// build makes a tree of sorted items in linear time.
func build(sorted []*item) *node {
	var level []*node
	for part := range evenParts(sorted) {
		level = append(level, newLeaf(part))
	}
	for len(level) > 1 {
		var above []*node
		for part := range evenParts(level) {
			above = append(above, newParent(part))
		}
		level = above
	}
	return newParent(level)
}

// evenParts divides a list into the fewest parts that fit into a node.
func evenParts[T any](list []T) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for parts := (len(list) + maxWidth - 1) / maxWidth; parts > 0; parts-- {
			n := len(list) / parts
			if !yield(list[:n]) {
				return
			}
			list = list[n:]
		}
	}
}

// newLeaf returns the tree of some items. It copies the list, because a part of a list would keep the other items alive.
func newLeaf(items []*item) *node {
	if len(items) == 0 {
		return nil
	}
	return (&node{items: slices.Clone(items)}).summarize()
}

// newParent returns the tree of some trees of one height.
func newParent(children []*node) *node {
	switch len(children) {
	case 0:
		return nil
	case 1:
		return children[0]
	}
	return (&node{children: slices.Clone(children)}).summarize()
}
