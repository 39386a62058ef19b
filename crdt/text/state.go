package text

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
)

// takeState applies a delta of Since.
func (t *Text) takeState(d *Delta) error {
	version := t.Version()
	if version.Covers(d.upto) && len(d.more) == 0 {
		return nil
	}
	for id, n := range d.base.All() {
		if version.Get(id) < n {
			return t.pending.keep(id, uint32(n), *d)
		}
	}
	if err := t.checkState(d); err != nil {
		return err
	}
	if behind(version, d.gone) && behind(d.upto, t.frontier) {
		return fmt.Errorf("%w: each text lacks events that the other has collected: %v and %v", ErrBehind, t.frontier, d.gone)
	}
	needed, err := t.needed(d, version)
	if err != nil {
		return err
	}
	t.putBack(needed)
	for o := range d.ops {
		t.applyNews(o, uint32(version.Get(o.id)))
	}
	if version.Len() > 0 && !version.Covers(d.gone) {
		t.catchUp(d, version)
	}
	for id, n := range d.upto.All() { // after all changes, so that no watcher sees a version that covers half a state
		t.reach(t.handle(id), uint32(n))
	}
	t.finish(d.gone) // events that are stable at the sender are now stable here
	t.notifyDelayed()
	return nil
}

// applyNews applies an operation of a state. The text had the operations of that replica up to the number known.
func (t *Text) applyNews(o *op, known uint32) {
	h := t.handle(o.id)
	if o.n == 0 {
		if o.seq > known || o.gen%2 == 1 { // a known restoration must not win over a tombstone of catchUp
			t.apply(h, o)
		}
		return
	}
	if o.dead && o.seq <= known {
		t.killSpan(o.upTo(known), death{t.handle(o.byID), o.bySeq, o.gen})
	}
	if o.last() > known {
		o := o.trimmed(known)
		t.integrate(h, &o)
	}
}

// upTo returns the characters of an insertion up to a number, which must not be below o.seq.
func (o *op) upTo(last uint32) span { return span{o.id, o.seq, min(o.last(), last) - o.seq + 1} }

// maxNews limits the operations that a state stands for. A few bytes can claim them, and each 65,536 need a page of a
// table, even if they were collected.
const maxNews = 1 << 36

// checkState checks that a state can be applied as a whole. Parents must come before their children, and the numbers
// of one replica must be in order. No number may exceed the version that the state claims.
func (t *Text) checkState(d *Delta) error {
	if !d.upto.Covers(d.gone) {
		return fmt.Errorf("text: frontier %v is beyond its state %v", d.gone, d.upto)
	}
	inserted := make(map[coterie.NodeID][]span)
	size, news := len(t.bytes), uint64(0)
	for id, n := range d.upto.All() {
		if news += n - min(n, d.base.Get(id)); n > maxSeq || news > maxNews {
			return fmt.Errorf("%w: operation %d of %s, in a state of %d or more", ErrTooLarge, n, id, news)
		}
	}
	within := func(id coterie.NodeID, last uint32) bool { return uint64(last) <= d.upto.Get(id) }
	for o := range d.ops {
		if !within(o.id, o.last()) || (o.dead && !within(o.byID, o.bySeq)) {
			return fmt.Errorf("text: operation %s:%d is beyond its state", o.id, o.seq)
		}
		for s := range o.allSpans {
			if !within(s.id, s.seq+s.n-1) {
				return fmt.Errorf("text: deleted character %s:%d is beyond its state", s.id, s.seq)
			}
		}
		size += len(o.text)
		if uint64(size) > 1<<32-1 {
			return fmt.Errorf("%w: %d bytes", ErrTooLarge, size)
		}
		if o.n == 0 {
			continue
		}
		of := inserted[o.id]
		if n := len(of); n > 0 && of[n-1].seq+of[n-1].n > o.seq {
			return fmt.Errorf("text: %s:%d out of order", o.id, o.seq)
		}
		// A parent with a known number may have been collected. The method needed judges such parents.
		if o.parentSeq == 0 || (!holds(inserted[o.parentID], o.parentSeq) && !t.has(o.parentID, o.parentSeq)) {
			if err := t.checkParent(o); err != nil {
				return err
			}
		}
		inserted[o.id] = append(of, span{o.id, o.seq, o.n})
	}
	return nil
}

// holds reports whether sorted spans contain a number.
func holds(spans []span, seq uint32) bool {
	_, found := slices.BinarySearchFunc(spans, seq, func(s span, seq uint32) int {
		switch {
		case s.seq+s.n <= seq:
			return -1
		case s.seq > seq:
			return 1
		}
		return 0
	})
	return found
}
