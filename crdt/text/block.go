package text

import (
	"unicode/utf8"
)

// block is a run of characters of one replica with consecutive numbers. Each character is the right child of the
// previous one. All are visible, or all are deleted. Only the first character can have left children, and only the last
// can have right children outside the block. If an operation needs a child elsewhere, it splits the block first.
type block struct {
	replica uint32 // the replica's handle
	seq, n  uint32 // characters seq..seq+n-1
	// These locate the bytes of a visible block in Text.bytes. A deleted block has no bytes, and stores its deletion in
	// the same memory: use deletion and setDeletion.
	offset, size uint32
	// This is the parent of the first character.
	parentReplica, parentSeq uint32
	left, right              uint32 // first left and right child, blocks; right not counting the block itself
	sibling                  uint32 // next child of the same parent on the same side, by id
	later                    uint32 // next block of the same replica, by number
	leaf                     uint32 // the leaf of the tree that holds the block
	isLeft, dead             bool   // is a left child; is deleted
	gen                      uint8  // how many times it was deleted and brought back
	fate                     fate   // set for a deleted block
}

// fate is the state of deleted characters on the way to their collection. See Stable.
type fate uint8

const (
	revocable fate = iota // an undo may bring them back, and they may become parents
	final                 // nothing of that will be done here
	settled               // nor at any other replica
)

// charID names a character by the handle of its replica and its number.
type charID struct{ replica, seq uint32 }

func (b *block) first() charID { return charID{b.replica, b.seq} }
func (b *block) last() charID  { return charID{b.replica, b.seq + b.n - 1} }

// deletion returns the replica and the number of the latest operation that deleted the block.
func (b *block) deletion() charID { return charID{b.offset, b.size} }

func (b *block) setDeletion(replica, seq uint32) { b.offset, b.size = replica, seq }

// raiseDeletion notes another deletion by the same replica.
func (b *block) raiseDeletion(seq uint32) { b.size = max(b.size, seq) }

func (b *block) visible() int {
	if b.dead {
		return 0
	}
	return int(b.n)
}

// allocBlock stores a block in the arena and returns its index.
func (t *Text) allocBlock(b block) uint32 {
	if n := len(t.freeBlocks); n > 0 {
		i := t.freeBlocks[n-1]
		t.freeBlocks = t.freeBlocks[:n-1]
		t.blocks[i] = b
		return i
	}
	t.blocks = append(t.blocks, b)
	return uint32(len(t.blocks) - 1)
}

// content returns the bytes of a visible block.
func (t *Text) content(b *block) []byte { return t.bytes[b.offset : b.offset+b.size] }

// byteAt returns the number of bytes in the first k characters of a visible block.
func (t *Text) byteAt(b *block, k uint32) uint32 {
	if b.size == b.n { // one byte each
		return k
	}
	n := uint32(0)
	for p := t.content(b); k > 0; k-- {
		_, size := utf8.DecodeRune(p[n:])
		n += uint32(size)
	}
	return n
}

// appendBlock adds a new block with the next characters of its replica.
func (t *Text) appendBlock(b block) uint32 {
	at := t.allocBlock(b)
	r := &t.replicas[b.replica]
	if r.newest != 0 {
		t.blocks[r.newest].later = at
	}
	if r.oldest == 0 {
		r.oldest = at
	}
	r.newest = at
	t.enterBlock(at)
	return at
}

// splitAt moves the characters from index k on into a new block and returns that block.
func (t *Text) splitAt(at, k uint32) uint32 {
	b := t.blocks[at]
	c := block{
		replica: b.replica, seq: b.seq + k, n: b.n - k, offset: b.offset, size: b.size, dead: b.dead,
		parentReplica: b.replica, parentSeq: b.seq + k - 1, right: b.right, later: b.later, gen: b.gen, fate: b.fate,
	}
	if !b.dead {
		size := t.byteAt(&b, k)
		c.offset, c.size, b.size = b.offset+size, b.size-size, size
	}
	added := t.allocBlock(c)
	b.n, b.right, b.later = k, added, added
	t.blocks[at] = b
	if r := &t.replicas[b.replica]; r.newest == at {
		r.newest = added
	}
	t.enter(added, c.seq, c.seq+c.n-1)
	if c.dead && t.collects {
		// The list may name the block by any of its characters, so either half may lack an entry.
		t.tombstones = append(t.tombstones, b.first(), c.first())
	}
	leaf := &t.tree.nodes[b.leaf]
	slot := leaf.slotOf(at)
	t.tree.add(b.leaf, slot, -c.visible())
	t.link(added, b.leaf, slot+1)
	return added
}

// link inserts a block into a leaf at a slot.
func (t *Text) link(at, leaf uint32, slot int) {
	where := t.tree.insert(leaf, slot, at, t.blocks[at].visible(), t.moved)
	t.blocks[at].leaf = where
}

// moved updates the blocks of a leaf with their new leaf.
func (t *Text) moved(leaf uint32) {
	x := &t.tree.nodes[leaf]
	for _, b := range x.kids[:x.n] {
		t.blocks[b].leaf = leaf
	}
}

func (t *Text) linkAfter(at, prev uint32) {
	leaf := t.blocks[prev].leaf
	t.link(at, leaf, t.tree.nodes[leaf].slotOf(prev)+1)
}

func (t *Text) linkBefore(at, next uint32) {
	leaf := t.blocks[next].leaf
	t.link(at, leaf, t.tree.nodes[leaf].slotOf(next))
}

// following and preceding return the neighbours of a block in the order of the text, including deleted blocks.
func (t *Text) following(at uint32) uint32 {
	leaf := &t.tree.nodes[t.blocks[at].leaf]
	if slot := leaf.slotOf(at); slot+1 < int(leaf.n) {
		return leaf.kids[slot+1]
	}
	if leaf.next == 0 {
		return 0
	}
	return t.tree.nodes[leaf.next].kids[0]
}

func (t *Text) preceding(at uint32) uint32 {
	leaf := &t.tree.nodes[t.blocks[at].leaf]
	if slot := leaf.slotOf(at); slot > 0 {
		return leaf.kids[slot-1]
	}
	if leaf.prev == 0 {
		return 0
	}
	prev := &t.tree.nodes[leaf.prev]
	return prev.kids[prev.n-1]
}

// rank returns the number of visible characters before a block.
func (t *Text) rank(at uint32) int {
	leaf := t.blocks[at].leaf
	return t.tree.rank(leaf, t.tree.nodes[leaf].slotOf(at))
}

// count changes the number of visible characters of a block by d.
func (t *Text) count(at uint32, d int) {
	leaf := t.blocks[at].leaf
	if x := &t.tree.nodes[leaf]; t.lastSlot >= int(x.n) || x.kids[t.lastSlot] != at {
		t.lastSlot = x.slotOf(at)
	}
	t.tree.add(leaf, t.lastSlot, d)
}

// continues reports whether block other contains the characters directly after the characters of block at. Then the two
// blocks could be one if both were visible or both deleted.
func (t *Text) continues(at, other uint32) bool {
	b, c := &t.blocks[at], &t.blocks[other]
	return b.right == other && c.sibling == 0 && c.left == 0 && c.replica == b.replica && c.seq == b.seq+b.n
}

// absorb merges the deleted block other into the deleted block at, which it continues.
func (t *Text) absorb(at, other uint32) {
	b, c := &t.blocks[at], &t.blocks[other]
	from, to := c.seq, c.seq+c.n-1
	b.n += c.n
	b.raiseDeletion(c.deletion().seq)
	b.right, b.later = c.right, c.later
	if r := &t.replicas[b.replica]; r.newest == other {
		r.newest = at
	}
	leaf := c.leaf
	t.tree.remove(leaf, t.tree.nodes[leaf].slotOf(other))
	t.enter(at, from, to)
	t.freeBlock(other)
}

func (t *Text) freeBlock(at uint32) {
	t.blocks[at] = block{}
	t.freeBlocks = append(t.freeBlocks, at)
	if t.lastLookup == at {
		t.lastLookup = 0
	}
	if t.hint.block == at {
		t.hint.block = 0
	}
}
