package merkle

import (
	"cmp"
	"slices"
)

const (
	nibble  = 4           // bits of a place that an inner node goes by
	fanOut  = 1 << nibble // children of an inner node
	levels  = placeBits / nibble
	maxPage = 64 // keys of a page before it is split, unless all bits are used up
	minNode = 16 // keys of an inner node before it becomes a page again
)

// item is one key of the tree.
type item struct {
	place  uint64
	digest Digest
	key    string
}

func (a *item) compare(place uint64, key string) int {
	if c := cmp.Compare(a.place, place); c != 0 {
		return c
	}
	return cmp.Compare(a.key, key)
}

// branch is the part of a tree below one prefix of places: an inner node, or a page of items sorted by place, then key.
type branch struct {
	sum   Fingerprint
	node  *node  // nil if it is a page
	items []item // the items of a page
}

type node [fanOut]branch

// child returns the part of the node that has a place; the node stands on a level, the root's is 0.
func (n *node) child(place uint64, level int) *branch {
	return &n[place>>(placeBits-nibble*(level+1))%fanOut]
}

// find returns where a key stands in a page, or would.
func find(items []item, place uint64, key string) (at int, found bool) {
	low, high := 0, len(items)
	for low < high {
		middle := int(uint(low+high) / 2)
		if items[middle].place < place {
			low = middle + 1
		} else {
			high = middle
		}
	}
	for ; low < len(items) && items[low].place == place; low++ {
		if items[low].key >= key {
			return low, items[low].key == key
		}
	}
	return low, false
}

// insert puts an item into a page. The page grows in small steps, because the pages take half of a tree's memory.
func (b *branch) insert(at int, it item) {
	if len(b.items) == cap(b.items) {
		grown := make([]item, len(b.items), len(b.items)+max(2, len(b.items)/4))
		copy(grown, b.items)
		b.items = grown
	}
	b.items = slices.Insert(b.items, at, it)
}

// remove takes an item out of a page.
func (b *branch) remove(at int) {
	b.items = slices.Delete(b.items, at, at+1)
	switch {
	case len(b.items) == 0:
		b.items = nil
	case len(b.items) < cap(b.items)/4:
		b.items = slices.Clone(b.items)
	}
}

// split makes a page that is too long an inner node of pages, which share the memory of the old one until they grow.
func (b *branch) split(level int) {
	for ; len(b.items) > maxPage && level < levels; level++ {
		n, items := new(node), b.items
		var longest *branch
		for len(items) > 0 {
			c := n.child(items[0].place, level)
			end := 1
			for end < len(items) && n.child(items[end].place, level) == c {
				end++
			}
			c.items = items[:end:end]
			c.sum = sum(c.items)
			items = items[end:]
			if longest == nil || len(c.items) > len(longest.items) {
				longest = c
			}
		}
		b.node, b.items = n, nil
		b = longest // no other one can be too long, for the page was by one item
	}
}

// join makes an inner node that has few keys left a page again.
func (b *branch) join() {
	var items []item
	if b.sum.Count > 0 {
		items = b.appendTo(make([]item, 0, b.sum.Count))
	}
	b.node, b.items = nil, items
}

func (b *branch) appendTo(items []item) []item {
	if b.node == nil {
		return append(items, b.items...)
	}
	for i := range b.node {
		items = b.node[i].appendTo(items)
	}
	return items
}

func sum(items []item) (f Fingerprint) {
	for i := range items {
		f = f.plus(one(items[i].place, items[i].digest))
	}
	return f
}

// span is the places in [low, high) of a page or a subtree.
type span struct{ low, high uint64 }

func (s span) size() uint64 { return s.high - s.low }

// within cuts a span to another one.
func (s span) within(t span) span { return span{max(s.low, t.low), min(s.high, t.high)} }

// prefix returns the places whose first depth bits are given.
func prefix(bits uint64, depth int) span {
	width := placeBits - depth
	return span{bits << width, (bits + 1) << width}
}

// fingerprint sums up the part of a branch, which has all places of own, that lies within s.
func (b *branch) fingerprint(own, s span) Fingerprint {
	if s.low <= own.low && own.high <= s.high {
		return b.sum
	}
	if b.node == nil {
		return sum(within(b.items, s))
	}
	var f Fingerprint
	width := own.size() / fanOut
	first, last := uint64(0), uint64(fanOut-1)
	if s.low > own.low {
		first = (s.low - own.low) / width
	}
	if s.high < own.high {
		last = (s.high - own.low - 1) / width
	}
	for i := first; i <= last; i++ {
		low := own.low + i*width
		f = f.plus(b.node[i].fingerprint(span{low, low + width}, s))
	}
	return f
}

// within returns the items of a sorted page that lie in a span.
func within(items []item, s span) []item {
	low, _ := find(items, s.low, "")
	high, _ := find(items, s.high, "")
	return items[low:high]
}

// walk calls yield with the items within s, in order, until it returns false.
func (b *branch) walk(own, s span, yield func(*item) bool) bool {
	if own.low >= s.high || own.high <= s.low || b.sum.Count == 0 {
		return true
	}
	if b.node == nil {
		items := within(b.items, s)
		for i := range items {
			if !yield(&items[i]) {
				return false
			}
		}
		return true
	}
	width := own.size() / fanOut
	for i := range b.node {
		low := own.low + uint64(i)*width
		if !b.node[i].walk(span{low, low + width}, s, yield) {
			return false
		}
	}
	return true
}
