package text

import (
	"fmt"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// Delta contains changes of a Text. These are the changes of one mutation, of several joined ones, or all changes that
// another replica lacks (Since). It is an immutable value: it may be kept, sent and merged again. The zero Delta has no
// changes.
//
//nolint:recvcheck // what reads has a value receiver, to work on results and map elements, as with clock.Vector
type Delta struct {
	op   op           // if op.seq > 0
	more []op         // further ones
	base clock.Vector // in a Delta of Since: the version that the receiver must have,
	upto clock.Vector // and its version afterwards; empty in other Deltas
	gone clock.Vector // in a Delta of Since: the frontier passed to Stable at the sender
}

// op is one operation of a replica. It inserts a run of characters, each the right child of the previous one, or
// deletes characters, or restores deleted characters, or names the originals of copies. In a Delta of Since, inserted
// characters may be already deleted; then the Delta omits their text.
type op struct {
	id        coterie.NodeID
	seq       uint32         // number of the first character inserted, or of the operation
	n         uint32         // characters inserted; 0 for the other operations
	text      string         // the characters that become visible
	parentID  coterie.NodeID // the first character's parent; empty with parentSeq 0 for the beginning of the text
	parentSeq uint32
	left      bool
	dead      bool  // the inserted characters are deleted, by the operation byID, bySeq
	gen       uint8 // generation of the characters afterwards: even if they are visible
	byID      coterie.NodeID
	bySeq     uint32
	span      span   // characters that are deleted, come back, or were copied
	spans     []span // further such characters
}

// span is n characters of one replica.
type span struct {
	id     coterie.NodeID
	seq, n uint32
}

func (o *op) addSpan(s span) {
	if o.span.n == 0 {
		o.span = s
		return
	}
	o.spans = append(o.spans, s)
}

func (o *op) allSpans(yield func(span) bool) {
	if o.span.n > 0 && yield(o.span) {
		for _, s := range o.spans {
			if !yield(s) {
				return
			}
		}
	}
}

// last returns the number of the last operation in o.
func (o *op) last() uint32 { return o.seq + max(o.n, 1) - 1 }

func (d *Delta) ops(yield func(*op) bool) {
	if d.op.seq > 0 && !yield(&d.op) {
		return
	}
	for i := range d.more {
		if !yield(&d.more[i]) {
			return
		}
	}
}

// isState reports whether the Delta comes from Since and must be applied as a whole.
func (d *Delta) isState() bool { return d.upto.Len() > 0 }

// IsEmpty reports whether the Delta has no changes.
func (d Delta) IsEmpty() bool { return d.op.seq == 0 && len(d.more) == 0 && !d.isState() }

// add appends the changes of o to d. No other value may share the memory of d.
func (d *Delta) add(o *Delta) {
	for p := range o.ops {
		if d.op.seq == 0 {
			d.op = *p
		} else {
			d.more = append(d.more, *p)
		}
	}
}

// Merge applies the changes of d that t lacks. A change whose predecessors are missing waits for them; Pending returns
// the number of waiting deltas. It returns ErrBehind, ErrTooLarge, or an error for a Delta that no Text can have
// created. A change with an error leaves t as it was. The other changes of d may have been applied, unless d comes
// from Since.
func (t *Text) Merge(d Delta) error {
	t.init()
	t.holdPanic()
	defer t.releasePanic()
	err := t.take(&d)
	for len(t.ripe) > 0 {
		last := len(t.ripe) - 1
		next := t.ripe[last]
		t.ripe[last], t.ripe = nil, t.ripe[:last]
		if e := t.take(next); err == nil {
			err = e
		}
	}
	return err
}

// Pending returns the number of deltas that wait for missing predecessors.
func (t *Text) Pending() int { return t.pending.count }

// take applies the operations of a delta whose predecessors are there, and stores the others.
func (t *Text) take(d *Delta) error {
	if d.isState() {
		return t.takeState(d)
	}
	for o := range d.ops {
		if err := t.takeOp(o); err != nil {
			return err
		}
	}
	return nil
}

// reach records that the operations of a replica up to a number are applied, and takes up the deltas that waited for
// them.
func (t *Text) reach(h, upto uint32) {
	if upto <= t.replicas[h].upto {
		return
	}
	t.advance(h, upto)
	if t.pending.count > 0 {
		t.ripe = t.pending.take(t.ripe, t.replicas[h].id, upto)
	}
}

// has reports whether all operations of a replica up to a number are applied.
func (t *Text) has(id coterie.NodeID, last uint32) bool {
	h := t.known(id)
	return (h != 0 && t.replicas[h].upto >= last) || last == 0
}

// lacks returns a missing operation that must be applied before o, if there is one.
func (t *Text) lacks(o *op) (id coterie.NodeID, seq uint32, lacks bool) {
	switch {
	case !t.has(o.id, o.seq-1):
		return o.id, o.seq - 1, true
	case o.n > 0 && !t.has(o.parentID, o.parentSeq):
		return o.parentID, o.parentSeq, true
	}
	for s := range o.allSpans {
		if last := s.seq + s.n - 1; !t.has(s.id, last) {
			return s.id, last, true
		}
	}
	return "", 0, false
}

// takeOp applies one operation, in the order of its replica's operations.
func (t *Text) takeOp(o *op) error {
	if h := t.known(o.id); h != 0 {
		switch upto := t.replicas[h].upto; {
		case o.last() <= upto:
			return nil
		case o.seq <= upto:
			rest := o.trimmed(upto)
			o = &rest
		}
	}
	if id, seq, lacks := t.lacks(o); lacks {
		return t.pending.keep(id, seq, Delta{op: *o})
	}
	if o.n > 0 {
		if err := t.checkParent(o); err != nil {
			return err
		}
	} else if o.returns() {
		if err := t.checkRestored(o); err != nil {
			return err
		}
	}
	h := t.handle(o.id)
	if err := t.room(h, int(max(o.n, 1)), len(o.text)); err != nil {
		return err
	}
	t.apply(h, o)
	t.reach(h, o.last())
	t.notifyDelayed()
	return nil
}

// apply applies an operation whose predecessors are there.
func (t *Text) apply(h uint32, o *op) {
	switch {
	case o.n > 0:
		t.integrate(h, o)
	case o.returns():
		t.revive(h, o, true)
	case o.namesOriginals():
		t.copy(h, o)
		t.restored = append(t.restored, restored{charID{t.known(o.span.id), o.span.seq}, o.span.n, death{h, o.seq, 0}})
	default:
		for s := range o.allSpans {
			t.killSpan(s, death{h, o.seq, o.gen})
		}
	}
}

// returns reports whether the operation restores deleted characters.
func (o *op) returns() bool { return o.n == 0 && o.gen%2 == 0 && o.gen > 0 }

// trimmed returns an insertion without the characters up to number upto.
func (o *op) trimmed(upto uint32) op {
	c := *o
	if o.seq > upto {
		return c
	}
	k := upto + 1 - o.seq
	if !o.dead {
		at := 0
		for range k {
			_, size := utf8.DecodeRuneInString(o.text[at:])
			at += size
		}
		c.text = o.text[at:]
	}
	c.seq, c.n = o.seq+k, o.n-k
	c.parentID, c.parentSeq, c.left = o.id, c.seq-1, false
	return c
}

// parentOf returns the parent of an insertion. The beginning of the text belongs to no replica, also not to one with an empty id.
func (t *Text) parentOf(o *op) charID {
	if o.parentSeq == 0 {
		return charID{}
	}
	return charID{t.known(o.parentID), o.parentSeq}
}

// checkParent returns an error if the parent is not a character. The parent must be among the known operations.
func (t *Text) checkParent(o *op) error {
	if o.parentSeq == 0 {
		if o.left {
			return fmt.Errorf("text: %s:%d is before the beginning", o.id, o.seq)
		}
		return nil
	}
	if at, _ := t.lookup(t.parentOf(o)); at == 0 {
		if t.frontier.Get(o.parentID) >= uint64(o.parentSeq) {
			return fmt.Errorf("%w: parent %s:%d of %s:%d", ErrBehind, o.parentID, o.parentSeq, o.id, o.seq)
		}
		return fmt.Errorf("text: parent %s:%d of %s:%d is not a character", o.parentID, o.parentSeq, o.id, o.seq)
	}
	return nil
}

// integrate adds the characters of an insertion whose parent is there.
func (t *Text) integrate(h uint32, o *op) {
	if !o.dead {
		t.beginChange()
	}
	parent := t.parentOf(o)
	p, k := t.lookup(parent)
	x := p
	if b := &t.blocks[p]; !o.left && o.gen == 0 && b.replica == h && k+1 == b.n && b.seq+b.n == o.seq && b.right == 0 &&
		t.extensible(b) {
		t.extend(p, o.text, o.n)
	} else {
		p = t.splitFor(p, k, o.left)
		if o.dead {
			x = t.appendBlock(t.tombstone(h, o, parent))
			if t.collects {
				t.tombstones = append(t.tombstones, charID{h, o.seq})
			}
		} else {
			x = t.newBlock(h, o.seq, o.n, o.text, parent, o.left)
			t.blocks[x].gen = o.gen
			t.again = t.again || o.gen > 0
		}
		t.attach(x, p, o.left)
	}
	t.lastLookup = x
	t.hint.block = 0
	if o.dead {
		return
	}
	t.length += int(o.n)
	if len(t.watchers) > 0 {
		b := &t.blocks[x]
		t.delayed = Change{Pos: t.rank(x) + int(o.seq-b.seq), Inserted: o.text, By: o.id, Remote: true}
	}
}

// splitFor splits block p so that its character k can get a child on one side. It returns that character's block.
func (t *Text) splitFor(p, k uint32, left bool) uint32 {
	switch {
	case left && k > 0:
		return t.splitAt(p, k)
	case !left && k+1 < t.blocks[p].n:
		t.splitAt(p, k+1)
	}
	return p
}

// tombstone returns the block for an insertion of deleted characters by replica h.
func (t *Text) tombstone(h uint32, o *op, parent charID) block {
	b := block{
		replica: h, seq: o.seq, n: o.n, dead: true,
		parentReplica: parent.replica, parentSeq: parent.seq, isLeft: o.left, gen: o.gen,
	}
	b.setDeletion(t.handle(o.byID), o.bySeq)
	return b
}

// killSpan deletes the characters of a span, except characters that were restored since.
func (t *Text) killSpan(s span, by death) {
	h := t.known(s.id)
	t.hint.block = 0
	for s.n > 0 {
		at, k := t.lookup(charID{h, s.seq})
		if at == 0 { // dropped, or no character
			skip := t.gap(h, s.seq, s.n)
			s.seq, s.n = s.seq+skip, s.n-skip
			continue
		}
		b := &t.blocks[at]
		m := min(b.n-k, s.n)
		switch {
		case b.gen >= by.gen:
		case b.dead:
			b = &t.blocks[t.isolate(at, k, m)]
			b.gen, b.fate = by.gen, revocable
			b.setDeletion(by.replica, by.seq)
			if t.collects {
				t.tombstones = append(t.tombstones, b.first())
			}
		default:
			t.killRemote(at, k, m, by)
		}
		s.seq, s.n = s.seq+m, s.n-m
	}
}

// killRemote is kill for the deletion of another replica.
func (t *Text) killRemote(at, k, m uint32, by death) {
	if len(t.watchers) > 0 {
		t.beginChange()
		t.delayed = Change{Pos: t.rank(at) + int(k), Deleted: int(m), By: t.replicas[by.replica].id, Remote: true}
	}
	t.kill(at, k, m, by)
}
