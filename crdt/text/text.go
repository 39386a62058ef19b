package text

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
)

// Errors of a Text. They are wrapped: test with errors.Is.
var (
	// ErrRange is returned for a position outside the text, or for a string that is not UTF-8. The operation was not
	// done.
	ErrRange = errors.New("text: out of range")
	// ErrTooLarge is returned at these limits; the operation was not done:
	//   - 2^32-1 operations of one replica, where each inserted character counts as one
	//   - 2^36 operations of all replicas in one Delta of Since
	//   - 4 GiB of text
	//   - MaxPending waiting deltas, or 64 MiB of them
	ErrTooLarge = fmt.Errorf("text: %w", coterie.ErrTooLarge)
	// ErrBehind is returned if one side lacks events that the other side has already collected by Stable. The side that
	// is behind was evicted, or restored from an old copy. The operation was not done. Exchange whole texts instead;
	// the package comment has the steps.
	ErrBehind = fmt.Errorf("text: %w", crdt.ErrBehind)
)

// Text is a sequence of characters (Unicode code points) that many replicas can edit at once. It is the Fugue tree of
// Weidner and Kleppmann, "The Art of the Fugue: Minimizing Interleaving in Collaborative Text Editing" (2023), with
// runs of characters. Each character is a left or right child of another character, and the text is the tree in order.
// Runs typed concurrently at one position, forwards or backwards, are never interleaved.
//
// An inserted character becomes the right child of the character on its left. If that character already has right
// children, it becomes the left child of the next character (§3). Deleted characters can be parents too, until Stable
// learns that all replicas know of the deletion. From then on they get no new children at this replica. When this holds
// at all replicas, they are dropped.
//
// Positions count code points from 0. The zero value is an empty text, ready to use. A Text must not be copied by
// assignment after its first use. Several goroutines may read it while no goroutine changes it. But Anchor, Position
// and Since count as changes here.
type Text struct {
	replicas   []replica                 // replicas[0] has the root only
	handles    map[coterie.NodeID]uint32 // indexes of replicas; nil while these are few
	blocks     []block                   // blocks[0] is none, blocks[root] the beginning of the text
	freeBlocks []uint32
	tree       tree
	bytes      []byte // the text of the visible blocks, and garbage
	live       int    // bytes that are not garbage
	length     int    // visible characters
	hint       hint
	lastLookup uint32 // block, or 0
	lastSlot   int    // in its leaf, of the block that count changed last: typing changes one block again and again
	pending    pending
	ripe       []*Delta // deltas that no longer wait; Merge takes them
	watchers   []*func(Change)
	rewound    *rewind      // the end of the list that Histories follow
	replaced   *replaced    // nil if no History was used since the last UnmarshalBinary
	loaded     clock.Vector // the version after the last UnmarshalBinary

	notifier

	version clock.Vector // up to date, except for the replica ahead
	ahead   uint32       // the replica of the latest change

	frontier   clock.Vector // the frontier passed to Stable, here or at a replica whose state was merged
	collects   bool         // Stable was called
	tombstones []charID     // if collects is set: one character of each deleted block that is not settled
	restored   []restored
	copies     []copied // sorted by from
	copied     uint32   // entries that were ever added to copies
	again      bool     // a deleted character was brought back
	plain      bool     // see Plain
}

// replica is the state of one author.
type replica struct {
	id             coterie.NodeID
	upto           uint32 // operations 1..upto are applied
	table          table
	oldest, newest uint32 // blocks by number
}

// hint stores the block of the latest local change and the number of visible characters before it. Most changes are
// near the previous one.
type hint struct {
	block uint32
	start int
}

const root = 1

const maxSeq = math.MaxUint32 - 1

func (t *Text) init() {
	if t.blocks != nil {
		return
	}
	t.blocks = make([]block, 1)
	t.replicas = make([]replica, 1)
	t.appendBlock(block{n: 1, dead: true})
	t.tree.root = t.tree.alloc(true)
	t.blocks[root].leaf = t.tree.insert(t.tree.root, 0, root, 0, t.moved)
}

// handle returns the small number of a replica, and assigns one at the first use.
func (t *Text) handle(id coterie.NodeID) uint32 {
	if h := t.known(id); h != 0 {
		return h
	}
	t.replicas = append(t.replicas, replica{id: id})
	h := uint32(len(t.replicas) - 1)
	switch {
	case h == fewReplicas:
		t.handles = make(map[coterie.NodeID]uint32)
		for h, r := range t.replicas {
			t.handles[r.id] = uint32(h)
		}
	case h > fewReplicas:
		t.handles[id] = h
	}
	return h
}

// fewReplicas is the number of replicas up to which a scan is faster than a map. Comparing an id with itself costs
// almost nothing.
const fewReplicas = 16

// known returns the handle of a replica, or 0.
func (t *Text) known(id coterie.NodeID) uint32 {
	if t.handles != nil {
		return t.handles[id]
	}
	for h := 1; h < len(t.replicas); h++ {
		if t.replicas[h].id == id {
			return uint32(h)
		}
	}
	return 0
}

// Len returns the number of characters.
func (t *Text) Len() int { return t.length }

// String returns the text.
func (t *Text) String() string {
	b := make([]byte, 0, t.live)
	for p := range t.chunks() {
		b = append(b, p...)
	}
	return string(b)
}

// All yields the characters with their positions. The text must not change during the iteration.
func (t *Text) All() iter.Seq2[int, rune] {
	return func(yield func(int, rune) bool) {
		pos := 0
		for p := range t.chunks() {
			for len(p) > 0 {
				r, size := utf8.DecodeRune(p)
				if !yield(pos, r) {
					return
				}
				p = p[size:]
				pos++
			}
		}
	}
}

// chunks yields the bytes of the text in chunks.
func (t *Text) chunks() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if t.blocks == nil {
			return
		}
		leaf := t.blocks[root].leaf
		for leaf != 0 {
			x := &t.tree.nodes[leaf]
			for _, at := range x.kids[:x.n] {
				if b := &t.blocks[at]; !b.dead && !yield(t.content(b)) {
					return
				}
			}
			leaf = x.next
		}
	}
}

// Slice returns n characters from position pos on, or fewer at the end of the text.
func (t *Text) Slice(pos, n int) string {
	if pos < 0 || pos >= t.length || n <= 0 {
		return ""
	}
	var out []byte
	at, start := t.tree.find(pos)
	for skip := uint32(pos - start); at != 0 && n > 0; at, skip = t.following(at), 0 {
		b := &t.blocks[at]
		if b.dead {
			continue
		}
		take := min(b.n-skip, uint32(min(n, math.MaxInt32)))
		out = append(out, t.content(b)[t.byteAt(b, skip):t.byteAt(b, skip+take)]...)
		n -= int(take)
	}
	return string(out)
}

// Insert inserts s before position pos at replica id and returns the delta. Only the replica itself may use its id. It
// takes O(log n), or less near the latest change, and seldom allocates. It returns ErrRange or ErrTooLarge if it cannot
// insert s.
func (t *Text) Insert(id coterie.NodeID, pos int, s string) (Delta, error) {
	n := len(s)
	if n > 1 || (n == 1 && s[0] >= utf8.RuneSelf) {
		if !utf8.ValidString(s) {
			return Delta{}, fmt.Errorf("%w: text is not UTF-8", ErrRange)
		}
		n = utf8.RuneCountInString(s)
	}
	if pos < 0 || pos > t.length {
		return Delta{}, fmt.Errorf("%w: insertion at %d of %d", ErrRange, pos, t.length)
	}
	if n == 0 {
		return Delta{}, nil
	}
	t.init()
	h := t.handle(id)
	if err := t.room(h, n, len(s)); err != nil {
		return Delta{}, err
	}
	at, k, start := t.charBefore(pos)
	seq := t.replicas[h].upto + 1
	var o op
	if b := &t.blocks[at]; b.replica == h && k == b.n && b.seq+b.n == seq && b.right == 0 && t.extensible(b) {
		o = op{id: id, seq: seq, n: uint32(n), text: s, parentID: id, parentSeq: seq - 1}
		t.extend(at, s, uint32(n))
		t.hint = hint{at, start}
	} else {
		p, left := t.parentFor(at, k)
		pb := &t.blocks[p]
		o = op{id: id, seq: seq, n: uint32(n), text: s, left: left}
		parent := pb.last()
		if left {
			parent = pb.first()
		}
		o.parentID, o.parentSeq = t.replicas[parent.replica].id, parent.seq
		x := t.newBlock(h, seq, uint32(n), s, parent, left)
		t.attach(x, p, left)
		t.hint = hint{x, pos}
	}
	t.advance(h, t.replicas[h].upto+uint32(n))
	t.length += n
	if len(t.watchers) > 0 {
		t.notify(Change{Pos: pos, Inserted: s, By: id})
	}
	return Delta{op: o}, nil
}

// room returns an error if a replica cannot make n more operations, or if the text cannot hold size more bytes.
func (t *Text) room(h uint32, n, size int) error {
	if uint64(t.replicas[h].upto)+uint64(n) > maxSeq || uint64(len(t.bytes))+uint64(size) > math.MaxUint32 {
		return fmt.Errorf("%w: %d operations, %d bytes", ErrTooLarge, t.replicas[h].upto, len(t.bytes))
	}
	return nil
}

// charBefore returns the block that contains the visible character before a position. It also returns the number of the
// block's characters up to that character, and the number of visible characters before the block. For position 0 it
// returns the root.
func (t *Text) charBefore(pos int) (at, k uint32, start int) {
	if pos == 0 {
		return root, 1, 0
	}
	if h := t.hint; h.block != 0 && pos > h.start && pos-h.start <= int(t.blocks[h.block].n) {
		return h.block, uint32(pos - h.start), h.start
	}
	at, start = t.tree.find(pos - 1)
	return at, uint32(pos - start), start
}

// extensible reports whether characters can be added to a block in place, because the memory after its bytes is free.
func (t *Text) extensible(b *block) bool {
	return !b.dead && b.gen == 0 && int(b.offset+b.size) == len(t.bytes)
}

func (t *Text) extend(at uint32, s string, n uint32) {
	b := &t.blocks[at]
	t.bytes = append(t.bytes, s...)
	t.live += len(s)
	from := b.seq + b.n
	b.n += n
	b.size += uint32(len(s))
	if (from-1)/stride != (from+n-1)/stride { // most keystrokes need no new entry
		t.enter(at, from, from+n-1)
	}
	t.count(at, int(n))
}

func (t *Text) newBlock(h, seq, n uint32, s string, parent charID, left bool) uint32 {
	b := block{
		replica: h, seq: seq, n: n, offset: uint32(len(t.bytes)), size: uint32(len(s)),
		parentReplica: parent.replica, parentSeq: parent.seq, isLeft: left,
	}
	t.bytes = append(t.bytes, s...)
	t.live += len(s)
	return t.appendBlock(b)
}

// parentFor chooses the parent of an insertion after the k-th character of a block. If left is false, the parent is the
// last character of block p; otherwise it is the first. It splits the block if the parent is inside it.
func (t *Text) parentFor(at, k uint32) (p uint32, left bool) {
	if k < t.blocks[at].n {
		return t.splitAt(at, k), true
	}
	if t.blocks[at].right == 0 {
		return at, false
	}
	next := t.following(at)
	if t.mayBear(next) {
		return next, true // the first of the right subtree
	}
	for next = t.following(next); next != 0 && !t.mayBear(next); {
		next = t.following(next)
	}
	if next != 0 && t.descends(next, at) {
		return next, true
	}
	return at, false
}

// mayBear reports whether a block may become a parent.
func (t *Text) mayBear(at uint32) bool {
	b := &t.blocks[at]
	return !b.dead || b.fate == revocable
}

// descends reports whether block r is in the right subtree of block l. No block between them may be a possible parent.
// Then the path up from r ends at l, or at a possible parent before l.
func (t *Text) descends(r, l uint32) bool {
	for r != root {
		b := &t.blocks[r]
		p, _ := t.lookup(charID{b.parentReplica, b.parentSeq})
		if !b.isLeft && (p == l || (p != root && t.mayBear(p))) {
			return p == l
		}
		r = p
	}
	return l == root
}

// compact removes the garbage from bytes.
func (t *Text) compact() {
	b := make([]byte, 0, t.live+t.live/8)
	for at := range t.blocks {
		if x := &t.blocks[at]; x.n > 0 && !x.dead {
			p := t.content(x)
			x.offset = uint32(len(b))
			b = append(b, p...)
		}
	}
	t.bytes = b
}

// Clone returns a copy that shares no memory with t. The copy has no watchers and no waiting deltas.
func (t *Text) Clone() *Text {
	c := &Text{
		replicas: slices.Clone(t.replicas), handles: maps.Clone(t.handles), blocks: slices.Clone(t.blocks), freeBlocks: slices.Clone(t.freeBlocks),
		bytes: slices.Clone(t.bytes), live: t.live, length: t.length,
		version: t.version.Clone(), ahead: t.ahead, frontier: t.frontier.Clone(), collects: t.collects, tombstones: slices.Clone(t.tombstones),
		restored: slices.Clone(t.restored), copies: slices.Clone(t.copies), copied: t.copied, again: t.again, plain: t.plain,
		tree: tree{nodes: slices.Clone(t.tree.nodes), root: t.tree.root, free: slices.Clone(t.tree.free)},
	}
	for h := range c.replicas {
		c.replicas[h].table = c.replicas[h].table.clone()
	}
	return c
}
