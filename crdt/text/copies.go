package text

import (
	"cmp"
	"slices"

	"github.com/coterie-go/coterie"
)

// An undo cannot restore a character that other replicas may have collected. It inserts a copy, and then an operation
// that names the original. So every replica leads its anchors to the copy, and no replica copies the original again.

// copied describes characters that were restored under new names.
type copied struct {
	from charID
	n    uint32
	to   charID
	age  uint32 // Text.copied when it was recorded
}

// maxCopies limits Text.copies. At the limit the older half is dropped.
const maxCopies = 1 << 16

// insertCopy inserts a copy of deleted characters at replica id. The copy is the first operation of the delta.
func (t *Text) insertCopy(id coterie.NodeID, pos int, originals span, text string) (Delta, error) {
	h := t.handle(id)
	if err := t.room(h, int(originals.n)+1, len(text)); err != nil {
		return Delta{}, err
	}
	d, err := t.Insert(id, pos, text)
	if err != nil {
		return d, err
	}
	o := op{id: id, seq: t.replicas[h].upto + 1, span: originals}
	if t.plain {
		t.copy(h, &o)
		return d, nil
	}
	t.advance(h, o.seq)
	t.apply(h, &o)
	d.more = []op{o}
	return d, nil
}

// namesOriginals reports whether the operation names the originals of the characters directly before it.
func (o *op) namesOriginals() bool { return o.n == 0 && o.gen == 0 }

// copy records the copies of an operation of replica h that names originals. An original keeps its first copy.
func (t *Text) copy(h uint32, o *op) {
	from, n, to := charID{t.handle(o.span.id), o.span.seq}, o.span.n, charID{h, o.seq - o.span.n}
	if name, k := t.latest(to, n); name != to || k < n { // a malformed delta could make a cycle
		return
	}
	for n > 0 {
		name, k := t.latest(from, n)
		if name == from {
			i, _ := t.copyOf(from)
			t.copied++
			t.copies = slices.Insert(t.copies, i, copied{from, k, to, t.copied})
		}
		from.seq, to.seq, n = from.seq+k, to.seq+k, n-k
	}
	if len(t.copies) >= maxCopies {
		t.copies = slices.DeleteFunc(t.copies, func(c copied) bool { return t.copied-c.age >= maxCopies/2 })
	}
}

// copyOf returns the index of the first copies that do not end before a character, and whether they contain it.
func (t *Text) copyOf(c charID) (int, bool) {
	i, _ := slices.BinarySearchFunc(t.copies, c, func(x copied, c charID) int {
		if x.from.replica != c.replica {
			return cmp.Compare(x.from.replica, c.replica)
		}
		if x.from.seq+x.n <= c.seq {
			return -1
		}
		return 1
	})
	return i, i < len(t.copies) && t.copies[i].from.replica == c.replica && t.copies[i].from.seq <= c.seq
}

// latest returns the latest name of a character. It also returns how many of the next n characters have consecutive
// latest names.
func (t *Text) latest(c charID, n uint32) (charID, uint32) {
	for {
		i, found := t.copyOf(c)
		if !found {
			if i < len(t.copies) && t.copies[i].from.replica == c.replica {
				n = min(n, t.copies[i].from.seq-c.seq)
			}
			return c, n
		}
		x := &t.copies[i]
		k := c.seq - x.from.seq
		c, n = charID{x.to.replica, x.to.seq + k}, min(n, x.n-k)
	}
}
