package kv

import (
	"hash/maphash"
	"iter"
)

// node is the root of an ordered map that is never changed: put and remove return another one, which shares all but the
// path to the key. So the state at every revision is a pointer, and freezing it is free. It is a treap (Seidel and
// Aragon, "Randomized search trees", 1996): ordered by key, and a heap by priorities that are hashes of the keys. Nil
// is the empty map.
type node struct {
	item        *KV // never changed
	left, right *node
	priority    uint32

	// Of the whole tree.
	size     uint32 // keys
	bytes    int64  // as KV.size counts them
	keyBytes int64  // of the keys alone
	newest   uint64 // the largest Mod
	hashes   uint64 // the sum of KV.hash; see digest
}

// priorities is one seed for the process: the shape of a tree shows nowhere.
type priorities struct{ seed maphash.Seed }

func newPriorities() priorities { return priorities{maphash.MakeSeed()} }

func (n *node) len() int {
	if n == nil {
		return 0
	}
	return int(n.size)
}

// newNode makes a tree of an item, its hash, and two trees on its sides.
func newNode(item *KV, hash uint64, priority uint32, left, right *node) *node {
	n := &node{
		item: item, priority: priority, left: left, right: right,
		size: 1, bytes: item.size(), keyBytes: int64(len(item.Key)), newest: item.Mod, hashes: hash,
	}
	for _, child := range [...]*node{left, right} {
		if child != nil {
			n.size += child.size
			n.bytes += child.bytes
			n.keyBytes += child.keyBytes
			n.hashes += child.hashes
			n.newest = max(n.newest, child.newest)
		}
	}
	return n
}

// with is a copy of n that has other children.
func (n *node) with(left, right *node) *node {
	return newNode(n.item, n.hashes-n.left.sum()-n.right.sum(), n.priority, left, right)
}

func (n *node) get(key string) *KV {
	for n != nil {
		switch {
		case key < n.item.Key:
			n = n.left
		case key > n.item.Key:
			n = n.right
		default:
			return n.item
		}
	}
	return nil
}

// put returns the map with the item added. It replaces an item with the same key.
func (n *node) put(p priorities, item *KV) *node {
	return n.insert(newNode(item, item.hash(), uint32(maphash.String(p.seed, item.Key)), nil, nil))
}

func (n *node) insert(leaf *node) *node {
	switch {
	case n == nil:
		return leaf
	case leaf.item.Key == n.item.Key:
		return newNode(leaf.item, leaf.hashes, n.priority, n.left, n.right)
	case leaf.priority > n.priority:
		// The key is not below: as it would have this very priority, n would have no less.
		left, right := n.split(leaf.item.Key)
		return leaf.with(left, right)
	case leaf.item.Key < n.item.Key:
		left := n.left.insert(leaf)
		return n.grown(left, n.right, n.left, left)
	}
	right := n.right.insert(leaf)
	return n.grown(n.left, right, n.right, right)
}

// grown is with for an insertion that has made the child next of the child old. It reads neither the item nor the other child,
// because they are seldom in the processor's cache.
func (n *node) grown(left, right, old, next *node) *node {
	if old == nil || next.newest < old.newest {
		return n.with(left, right)
	}
	return &node{
		item: n.item, priority: n.priority, left: left, right: right, newest: max(n.newest, next.newest),
		size: n.size - old.size + next.size, bytes: n.bytes - old.bytes + next.bytes,
		keyBytes: n.keyBytes - old.keyBytes + next.keyBytes, hashes: n.hashes - old.hashes + next.hashes,
	}
}

// split divides the map into what is below the key and the rest.
func (n *node) split(key string) (below, above *node) {
	if n == nil {
		return nil, nil
	}
	if n.item.Key < key {
		below, above = n.right.split(key)
		return n.with(n.left, below), above
	}
	below, above = n.left.split(key)
	return below, n.with(above, n.right)
}

// cut divides the map into the keys outside of a span and those in it.
func (n *node) cut(s Span) (rest, inside *node) {
	below, inside := n.split(s.From)
	var above *node
	if s.To != "" {
		inside, above = inside.split(s.To)
	}
	return join(below, above), inside
}

// bounds is the least span of all keys; there must be some.
func (n *node) bounds() Span {
	first, last := n, n
	for first.left != nil {
		first = first.left
	}
	for last.right != nil {
		last = last.right
	}
	return Span{From: first.item.Key, To: last.item.Key + "\x00"}
}

// nth returns the key that has so many before it; there must be one.
func (n *node) nth(before int) string {
	for {
		switch left := n.left.len(); {
		case before < left:
			n = n.left
		case before == left:
			return n.item.Key
		default:
			before -= left + 1
			n = n.right
		}
	}
}

// changedSince reports whether a key of the span was written at a revision or later.
func (n *node) changedSince(s Span, revision uint64) bool {
	if n == nil || n.newest < revision {
		return false
	}
	key := n.item.Key
	return s.Contains(key) && n.item.Mod >= revision ||
		key > s.From && n.left.changedSince(s, revision) ||
		(s.To == "" || key < s.To) && n.right.changedSince(s, revision)
}

// remove returns the map without a key.
func (n *node) remove(key string) *node {
	switch {
	case n == nil:
		return nil
	case key < n.item.Key:
		return n.with(n.left.remove(key), n.right)
	case key > n.item.Key:
		return n.with(n.left, n.right.remove(key))
	}
	return join(n.left, n.right)
}

// join is the map of both; every key of a is below every key of b.
func join(a, b *node) *node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		return a.with(a.left, join(a.right, b))
	}
	return b.with(join(a, b.left), b.right)
}

// rank is how many keys are below the key.
func (n *node) rank(key string) (rank int) {
	for n != nil {
		if n.item.Key < key {
			rank += n.left.len() + 1
			n = n.right
		} else {
			n = n.left
		}
	}
	return rank
}

// count is how many keys are in the span.
func (n *node) count(s Span) int {
	end := n.len()
	if s.To != "" {
		end = n.rank(s.To)
	}
	return max(0, end-n.rank(s.From))
}

// all yields the items of the span by ascending key, or descending.
func (n *node) all(s Span, descending bool) iter.Seq[*KV] {
	return func(yield func(*KV) bool) {
		if descending {
			n.descend(s, yield)
		} else {
			n.ascend(s, yield)
		}
	}
}

func (n *node) ascend(s Span, yield func(*KV) bool) bool {
	if n == nil {
		return true
	}
	if n.item.Key >= s.From && !n.left.ascend(s, yield) {
		return false
	}
	if s.Contains(n.item.Key) && !yield(n.item) {
		return false
	}
	return s.To != "" && n.item.Key >= s.To || n.right.ascend(s, yield)
}

func (n *node) descend(s Span, yield func(*KV) bool) bool {
	if n == nil {
		return true
	}
	if (s.To == "" || n.item.Key < s.To) && !n.right.descend(s, yield) {
		return false
	}
	if s.Contains(n.item.Key) && !yield(n.item) {
		return false
	}
	return n.item.Key < s.From || n.left.descend(s, yield)
}

// builder makes a tree of ascending keys in linear time. The zero value is empty.
type builder struct {
	spine []node // the path to the last key; its nodes lack their right subtree
}

// add returns false unless the key is above all earlier keys.
func (b *builder) add(p priorities, item *KV) bool {
	if n := len(b.spine); n > 0 && item.Key <= b.spine[n-1].item.Key {
		return false
	}
	priority := uint32(maphash.String(p.seed, item.Key))
	left := b.closeBelow(uint64(priority))
	b.spine = append(b.spine, node{item: item, priority: priority, left: left, hashes: item.hash() + left.sum()})
	return true
}

// closeBelow removes the nodes below a priority from the spine, and returns their tree.
func (b *builder) closeBelow(priority uint64) (tree *node) {
	for n := len(b.spine) - 1; n >= 0 && uint64(b.spine[n].priority) < priority; n-- {
		tree, b.spine = b.spine[n].with(b.spine[n].left, tree), b.spine[:n]
	}
	return tree
}

func (b *builder) finish() *node { return b.closeBelow(1 << 32) }
