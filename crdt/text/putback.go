package text

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// A replica that was absent during a collection may have typed beside a collected character, or restored one. Its
// whole text still has that character and all its ancestors. The receiver puts them back as tombstones. This does not
// reorder the text: siblings are sorted by name, and only characters without children are collected.

// needed returns the collected characters that the new operations of a state depend on, as insertions of deleted
// characters, parents first. It returns ErrBehind if the state does not have them.
func (t *Text) needed(d *Delta, version clock.Vector) ([]op, error) {
	if version.Len() == 0 {
		return nil, nil
	}
	a := ancestry{t: t, byReplica: make(map[coterie.NodeID][]int)}
	if t.frontier.Len() > 0 && d.upto.Covers(t.frontier) { // else the sender may not know that they are deleted
		a.findCollected(d, version)
	}
	for i := range a.collected {
		if c := &a.collected[i]; c.restored {
			if err := a.need(c.id, c.last(), &c.op); err != nil {
				return nil, err
			}
		}
	}
	for o := range d.ops {
		if err := a.needFor(o, uint32(version.Get(o.id))); err != nil {
			return nil, err
		}
	}
	var needed []op
	for _, c := range a.collected {
		if c.needed {
			needed = append(needed, c.op)
		}
	}
	return needed, nil
}

// ancestry marks the collected characters that operations depend on.
type ancestry struct {
	t         *Text
	collected []collected              // in the order of the state
	byReplica map[coterie.NodeID][]int // indexes of collected, sorted by the numbers of the characters
}

// collected is a run of characters that a state has and the local text has collected.
type collected struct {
	op
	restored bool // it is visible in the state again
	needed   bool
}

// findCollected lists the characters of a state that are known here and missing. They are at the ends of runs, because
// each character of a run is the parent of the next.
func (a *ancestry) findCollected(d *Delta, version clock.Vector) {
	t, by := a.t, standIn(a.t.frontier)
	for o := range d.ops {
		known := uint32(version.Get(o.id))
		if o.n == 0 || o.seq > known {
			continue
		}
		have, last := o.seq-1, min(o.last(), known)
		t.each(o.upTo(known), func(at, k, m uint32) { have = t.blocks[at].seq + k + m - 1 })
		if have == last {
			continue
		}
		run := o.trimmed(have)
		run.n = last - have
		if !o.dead { // a tombstone of the previous generation, over which the restoration wins
			run.dead, run.text, run.gen, run.byID, run.bySeq = true, "", max(run.gen, 2)-1, by.Node, uint32(by.Seq)
		}
		a.byReplica[o.id] = append(a.byReplica[o.id], len(a.collected))
		a.collected = append(a.collected, collected{op: run, restored: !o.dead && o.gen > 0})
	}
}

// needFor marks the characters that an operation of a state depends on. The local text has the operations of that
// replica up to the number known.
func (a *ancestry) needFor(o *op, known uint32) error {
	switch {
	case o.n > 0 && o.seq > known:
		return a.need(o.parentID, o.parentSeq, o)
	case o.n > 0 && o.last() > known:
		return a.need(o.id, known, o)
	case o.returns() && o.seq > known:
		for s := range o.allSpans {
			for k := range s.n {
				if err := a.need(s.id, s.seq+k, o); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// need marks a character and its ancestors, as far as they were collected. The operation by depends on the character.
func (a *ancestry) need(id coterie.NodeID, seq uint32, by *op) error {
	t := a.t
	if !t.has(id, seq) { // the state inserts it
		return nil
	}
	for child := len(a.collected); seq > 0; {
		if at, _ := t.lookup(charID{t.known(id), seq}); at != 0 {
			break
		}
		i, found := a.find(id, seq)
		switch {
		case !found && t.frontier.Get(id) >= uint64(seq):
			return fmt.Errorf("%w: %s:%d depends on %s:%d", ErrBehind, by.id, by.last(), id, seq)
		case !found || i >= child:
			return fmt.Errorf("text: %s:%d depends on %s:%d, which is not a character", by.id, by.last(), id, seq)
		case a.collected[i].needed:
			return nil
		}
		c := &a.collected[i]
		c.needed = true
		id, seq, child = c.parentID, c.parentSeq, i
	}
	return nil
}

// find returns the index of the collected run with a character.
func (a *ancestry) find(id coterie.NodeID, seq uint32) (int, bool) {
	of := a.byReplica[id]
	k, _ := slices.BinarySearchFunc(of, seq, func(i int, seq uint32) int { return cmp.Compare(a.collected[i].last(), seq) })
	if k == len(of) || a.collected[of[k]].seq > seq {
		return 0, false
	}
	return of[k], true
}

// putBack adds collected characters again, as tombstones that get no children at this replica.
func (t *Text) putBack(runs []op) {
	if len(runs) == 0 {
		return
	}
	added := make([]uint32, len(runs))
	previous := make(map[uint32]uint32) // by handle: the block that was added last
	for i := range runs {
		o, h := &runs[i], t.known(runs[i].id)
		b := t.tombstone(h, o, t.parentOf(o))
		b.fate = final
		added[i] = t.allocBlock(b)
		t.enlist(added[i], previous[h])
		previous[h] = added[i]
		t.tombstones = append(t.tombstones, b.first())
	}
	for _, at := range added {
		b := t.blocks[at]
		p, k := t.lookup(charID{b.parentReplica, b.parentSeq})
		t.attach(at, t.splitFor(p, k, b.isLeft), b.isLeft)
	}
}

// enlist inserts a block into the list and the table of its replica. The search for its place begins after the block
// from, or at the head for 0.
func (t *Text) enlist(at, from uint32) {
	b := &t.blocks[at]
	link := &t.replicas[b.replica].oldest
	if from != 0 {
		link = &t.blocks[from].later
	}
	for *link != 0 && t.blocks[*link].seq < b.seq {
		link = &t.blocks[*link].later
	}
	b.later, *link = *link, at
	if b.later == 0 {
		t.replicas[b.replica].newest = at
	}
	t.enterBlock(at)
}
