package text

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie/clock"
)

// Since returns the changes that a replica with version v lacks. For the zero Vector it returns the whole text. It
// returns ErrBehind if v does not cover the events that Stable has collected, because their deletions are no longer
// known. Send that replica the whole text instead. Any other error occurs only inside a watcher: see [Text.Watch].
func (t *Text) Since(v clock.Vector) (Delta, error) {
	if behind(v, t.frontier) {
		return Delta{}, fmt.Errorf("%w: %v lacks part of %v", ErrBehind, v, t.frontier)
	}
	if v.Covers(t.Version()) {
		return Delta{}, nil
	}
	if t.halfDone {
		return Delta{}, errHalfDone
	}
	d := Delta{base: v.Clone(), upto: t.Version(), gone: t.frontier.Clone()}
	known := make([]uint32, len(t.replicas))
	for h := range t.replicas {
		known[h] = uint32(min(v.Get(t.replicas[h].id), maxSeq))
	}
	w := writer{t: t, known: known, d: &d, next: make([]uint32, len(t.replicas)), waits: make(map[uint32][]wait)}
	w.insertions()
	w.deletions()
	w.returns()
	return d, nil
}

// writer lists the insertions of a text. Parents come before their children, and the insertions of each replica are in
// order.
type writer struct {
	t     *Text
	known []uint32 // by handle: characters up to it are the receiver's
	d     *Delta
	next  []uint32 // by handle: next block to write, 0 at the end
	waits map[uint32][]wait
	done  []uint32 // by handle: characters up to it are written
}

// wait is a replica whose next block has a parent that is not written yet.
type wait struct{ seq, replica uint32 }

func (w *writer) insertions() {
	w.done = slices.Clone(w.known)
	var ready []uint32
	for h := 1; h < len(w.t.replicas); h++ {
		w.next[h] = w.t.replicas[h].oldest
		ready = append(ready, uint32(h))
	}
	for len(ready) > 0 {
		h := ready[len(ready)-1]
		ready = ready[:len(ready)-1]
		before := w.done[h]
		w.run(h)
		if w.done[h] == before {
			continue
		}
		kept := w.waits[h][:0]
		for _, x := range w.waits[h] {
			if x.seq <= w.done[h] {
				ready = append(ready, x.replica)
			} else {
				kept = append(kept, x)
			}
		}
		w.waits[h] = kept
	}
}

// run writes the blocks of a replica until one must wait.
func (w *writer) run(h uint32) {
	for ; w.next[h] != 0; w.next[h] = w.t.blocks[w.next[h]].later {
		b := &w.t.blocks[w.next[h]]
		if last := b.last().seq; last > w.known[h] {
			if b.parentSeq > w.done[b.parentReplica] && b.parentReplica != 0 {
				w.waits[b.parentReplica] = append(w.waits[b.parentReplica], wait{b.parentSeq, h})
				return
			}
			o := w.t.insertion(b)
			w.add(o.trimmed(w.known[h]))
			w.done[h] = last
		}
	}
	w.done[h] = maxSeq
}

func (w *writer) add(o op) {
	if len(w.d.more) == 0 && w.d.op.seq == 0 {
		w.d.op = o
		return
	}
	w.d.more = append(w.d.more, o)
}

// insertion returns the operation that created a block, as far as it is still known.
func (t *Text) insertion(b *block) op {
	o := op{
		id: t.replicas[b.replica].id, seq: b.seq, n: b.n, left: b.isLeft,
		parentID: t.replicas[b.parentReplica].id, parentSeq: b.parentSeq, gen: b.gen,
	}
	if b.dead {
		o.dead, o.byID, o.bySeq = true, t.replicas[b.deletion().replica].id, b.deletion().seq
	} else {
		o.text = string(t.content(b))
	}
	return o
}

// deletions writes the deletions that the receiver does not know, of characters that it knows.
func (w *writer) deletions() {
	byOperation := make(map[charID]op) // by replica and generation
	for h := 1; h < len(w.t.replicas); h++ {
		for at := w.t.replicas[h].oldest; at != 0; at = w.t.blocks[at].later {
			b := &w.t.blocks[at]
			if !b.dead || b.seq > w.known[h] || b.deletion().seq <= w.known[b.deletion().replica] {
				continue
			}
			key := charID{b.deletion().replica, uint32(b.gen)}
			o := byOperation[key]
			o.id, o.seq, o.gen = w.t.replicas[b.deletion().replica].id, max(o.seq, b.deletion().seq), b.gen
			o.addSpan(span{w.t.replicas[h].id, b.seq, min(b.last().seq, w.known[h]) - b.seq + 1})
			byOperation[key] = o
		}
	}
	keys := slices.SortedFunc(maps.Keys(byOperation), func(a, b charID) int {
		return cmp.Or(cmp.Compare(a.replica, b.replica), cmp.Compare(a.seq, b.seq))
	})
	for _, key := range keys {
		w.add(byOperation[key])
	}
}

// returns writes the restorations and copies of deleted characters that the receiver does not know.
func (w *writer) returns() {
	for _, r := range w.t.restored {
		if r.by.seq <= w.known[r.by.replica] {
			continue
		}
		o := op{id: w.t.replicas[r.by.replica].id, seq: r.by.seq, gen: r.by.gen}
		id := w.t.replicas[r.chars.replica].id
		if o.namesOriginals() {
			o.span = span{id, r.chars.seq, r.n}
			w.add(o)
			continue
		}
		w.t.each(span{id, r.chars.seq, r.n}, func(at, k, m uint32) {
			if b := &w.t.blocks[at]; !b.dead && b.gen == r.by.gen {
				o.addSpan(span{id, b.seq + k, m})
				o.text += string(w.t.content(b)[w.t.byteAt(b, k):w.t.byteAt(b, k+m)])
			}
		})
		if o.span.n > 0 {
			w.add(o)
		}
	}
}
