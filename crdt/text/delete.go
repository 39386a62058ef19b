package text

import (
	"fmt"
	"math"

	"github.com/coterie-go/coterie"
)

// Delete deletes n characters from position pos on, at replica id, and returns the delta. Only the replica itself may
// use its id. It returns ErrRange or ErrTooLarge if it cannot delete them.
func (t *Text) Delete(id coterie.NodeID, pos, n int) (Delta, error) {
	if pos < 0 || n < 0 || pos > t.length || n > t.length-pos {
		return Delta{}, fmt.Errorf("%w: deletion of %d at %d of %d", ErrRange, n, pos, t.length)
	}
	if n == 0 {
		return Delta{}, nil
	}
	h := t.handle(id)
	if err := t.room(h, 1, 0); err != nil {
		return Delta{}, err
	}
	t.advance(h, t.replicas[h].upto+1)
	by := death{h, t.replicas[h].upto, t.nextGen(pos, n)}
	o := op{id: id, seq: by.seq, gen: by.gen}
	for rest := n; rest > 0; {
		at, k, start := t.charBefore(pos + 1)
		k--
		b := &t.blocks[at]
		m := min(b.n-k, uint32(min(int64(rest), math.MaxUint32)))
		o.addSpan(span{t.replicas[b.replica].id, b.seq + k, m})
		t.hint = hint{at, start}
		if k == 0 {
			t.hint = hint{}
		}
		t.kill(at, k, m, by)
		rest -= int(m)
	}
	if len(t.watchers) > 0 {
		t.notify(Change{Pos: pos, Deleted: n, By: id})
	}
	return Delta{op: o}, nil
}

// death describes the deletion of characters: the operation, and the generation of the characters after it.
type death struct {
	replica, seq uint32
	gen          uint8
}

// kill deletes the characters k..k+m-1 of a visible block. If possible, the deleted characters join deleted
// neighbours of their run. This is the usual case when a user deletes character by character.
func (t *Text) kill(at, k, m uint32, by death) {
	b := &t.blocks[at]
	t.length -= int(m)
	switch {
	case k == 0 && m == b.n:
		t.bury(at, by)
	case k == 0:
		prev := t.preceding(at)
		if t.tomb(prev, by) && t.continues(prev, at) {
			t.shiftFront(prev, at, m, by)
			return
		}
		t.splitAt(at, m)
		t.bury(at, by)
	case k+m == b.n:
		if next := b.right; t.tomb(next, by) && t.continues(at, next) {
			t.shiftBack(at, next, m, by)
			return
		}
		t.bury(t.splitAt(at, k), by)
	default:
		c := t.splitAt(at, k)
		t.splitAt(c, m)
		t.bury(c, by)
	}
}

// tomb reports whether characters deleted by an operation can join a block.
func (t *Text) tomb(at uint32, by death) bool {
	b := &t.blocks[at]
	return at > root && b.dead && b.deletion().replica == by.replica && b.gen == by.gen && b.fate == revocable
}

// shiftFront moves the first m characters of a block to the deleted block before it.
func (t *Text) shiftFront(tomb, at, m uint32, by death) {
	b, d := &t.blocks[at], &t.blocks[tomb]
	size := t.byteAt(b, m)
	from := b.seq
	d.n += m
	d.raiseDeletion(by.seq)
	b.seq, b.n, b.offset, b.size = b.seq+m, b.n-m, b.offset+size, b.size-size
	b.parentSeq = b.seq - 1
	t.live -= int(size)
	t.enter(tomb, from, from+m-1)
	t.count(at, -int(m))
}

// shiftBack moves the last m characters of a block to the deleted block after it.
func (t *Text) shiftBack(at, tomb, m uint32, by death) {
	b, d := &t.blocks[at], &t.blocks[tomb]
	keep := t.byteAt(b, b.n-m)
	t.release(b, keep)
	b.n, b.size = b.n-m, keep
	d.seq, d.n = d.seq-m, d.n+m
	d.raiseDeletion(by.seq)
	d.parentSeq = d.seq - 1
	t.enter(tomb, d.seq, d.seq+m-1)
	t.count(at, -int(m))
}

// release marks all bytes of a block except the first keep as garbage.
func (t *Text) release(b *block, keep uint32) {
	t.live -= int(b.size - keep)
	if int(b.offset+b.size) == len(t.bytes) {
		t.bytes = t.bytes[:b.offset+keep]
	}
}

// bury deletes a whole block.
func (t *Text) bury(at uint32, by death) {
	b := &t.blocks[at]
	t.count(at, -int(b.n))
	t.release(b, 0)
	b.dead, b.gen = true, by.gen
	b.setDeletion(by.replica, by.seq)
	if t.collects {
		t.tombstones = append(t.tombstones, b.first())
	}
	if t.hint.block == at {
		t.hint.block = 0
	}
	if prev := t.preceding(at); t.tomb(prev, by) && t.continues(prev, at) {
		t.absorb(prev, at)
		at = prev
	}
	if next := t.blocks[at].right; t.tomb(next, by) && t.continues(at, next) {
		t.absorb(at, next)
	}
	if len(t.bytes) > 2*t.live+1<<16 {
		t.compact()
	}
}
