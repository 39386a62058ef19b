package text

import (
	"cmp"
	"slices"

	"github.com/coterie-go/coterie/clock"
)

// Stable drops deleted characters that no replica needs any more, and returns their number. Its time is in proportion
// to these characters and to the deletions since the previous call.
//
// The argument frontier is the events that are stable here. The argument settled is the events that every replica has
// passed to Stable as its frontier. Get them from Frontier and Settled of a crdt.Stability. If Version does not cover
// both, Stable does nothing.
//
// Two operations can still refer to a deleted character: an insertion next to it, and an undo that restores it. So its
// collection has two steps. After the first call whose frontier covers the deletion, this replica no longer makes such
// operations. The character is dropped when every replica has done this step, and this replica has all their earlier
// operations. It stays while other characters are its children.
func (t *Text) Stable(frontier, settled clock.Vector) (n int) {
	if t.blocks == nil || !t.Version().Covers(frontier.Merged(settled)) {
		return 0
	}
	t.finish(frontier)
	return t.collect(settled)
}

// finish makes the fate of all deleted characters final, if the frontier has advanced. For some characters this is
// earlier than necessary. That does no harm, because it only restricts the operations of this replica.
func (t *Text) finish(frontier clock.Vector) {
	if t.frontier.Covers(frontier) {
		return
	}
	t.frontier.Merge(frontier)
	if !t.collects {
		t.collects = true
		for at := root + 1; at < len(t.blocks); at++ {
			if b := &t.blocks[at]; b.dead {
				t.tombstones = append(t.tombstones, b.first())
			}
		}
	}
	for _, c := range t.tombstones {
		if at, _ := t.lookup(c); at != 0 && t.blocks[at].dead && t.blocks[at].fate == revocable {
			t.blocks[at].fate = final
		}
	}
	t.restored = slices.DeleteFunc(t.restored, func(r restored) bool {
		return t.frontier.Get(t.replicas[r.by.replica].id) >= uint64(r.by.seq)
	})
}

// collect drops deleted characters that are settled and have no children.
func (t *Text) collect(frontier clock.Vector) (n int) {
	upto := make(map[uint32]uint32) // by handle
	for id, k := range frontier.All() {
		upto[t.known(id)] = uint32(k)
	}
	var childless []uint32
	kept := t.tombstones[:0]
	for _, c := range t.tombstones {
		at, _ := t.lookup(c)
		b := &t.blocks[at]
		switch {
		case at == 0 || !b.dead || b.fate == settled: // dropped, brought back, or listed twice
		case b.fate == final && b.deletion().seq <= upto[b.deletion().replica]:
			b.fate = settled
			childless = append(childless, at)
		default:
			kept = append(kept, c)
		}
	}
	t.tombstones = kept
	var gone []uint32
	for len(childless) > 0 {
		at := childless[len(childless)-1]
		childless = childless[:len(childless)-1]
		b := &t.blocks[at]
		if b.leaf == 0 || b.fate != settled || b.left != 0 || b.right != 0 {
			continue
		}
		n += int(b.n)
		childless = append(childless, t.unlink(at)) // perhaps
		gone = append(gone, at)
	}
	t.sweep(gone)
	return n
}

// unlink removes a block from the order of the text and from its parent, and returns the parent.
func (t *Text) unlink(at uint32) (parent uint32) {
	b := &t.blocks[at]
	p, _ := t.lookup(charID{b.parentReplica, b.parentSeq})
	link := &t.blocks[p].right
	if b.isLeft {
		link = &t.blocks[p].left
	}
	for *link != at {
		link = &t.blocks[*link].sibling
	}
	*link = b.sibling
	t.tree.remove(b.leaf, t.tree.nodes[b.leaf].slotOf(at))
	b.leaf = 0
	return p
}

// sweep removes blocks from the lists and tables of their replicas.
func (t *Text) sweep(gone []uint32) {
	slices.SortFunc(gone, func(a, b uint32) int {
		return cmp.Or(cmp.Compare(t.blocks[a].replica, t.blocks[b].replica), cmp.Compare(t.blocks[a].seq, t.blocks[b].seq))
	})
	var prev, next uint32 // the neighbours of the block that was removed last
	for _, at := range gone {
		b := &t.blocks[at]
		r := &t.replicas[b.replica]
		if at != next { // else the search would cross the same gap again
			prev = t.earlier(at)
		}
		next = b.later
		if prev == 0 {
			r.oldest = next
		} else {
			t.blocks[prev].later = next
		}
		if r.newest == at {
			r.newest = prev
		}
		t.withdraw(at)
		t.freeBlock(at)
	}
}

// Version returns the operations in the text, as a number for each replica.
func (t *Text) Version() clock.Vector {
	v := t.version.Clone()
	if t.ahead != 0 {
		v.Set(t.replicas[t.ahead].id, uint64(t.replicas[t.ahead].upto))
	}
	return v
}

// advance records the number of applied operations of a replica. The version is updated only when another replica's
// operation follows. So typing does not pay for it.
func (t *Text) advance(h, upto uint32) {
	if t.ahead != h {
		if t.ahead != 0 {
			r := &t.replicas[t.ahead]
			t.version.Set(r.id, uint64(r.upto))
		}
		t.ahead = h
		t.version.Set(t.replicas[h].id, uint64(upto)) // so that Version finds an entry
	}
	t.replicas[h].upto = upto
}
