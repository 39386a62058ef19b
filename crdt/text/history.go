package text

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// History makes edits of one replica that can be undone and redone. It never undoes the edits of other replicas.
// Undoing an insertion deletes the inserted characters that still exist. Undoing a deletion restores its characters at
// their places, unless another replica has restored them or deleted them again. Edits form a group, which is undone as
// a whole, until Commit ends the group.
//
// Restored characters keep their names, unless Stable was called with a newer frontier after their deletion. Then the
// History inserts copies, and its delta names the originals. Either way anchors lead to the characters at every replica,
// and no later undo restores them a second time. Copies have two limits:
//   - If two replicas copy one character before they hear of each other, it appears twice.
//   - A Text remembers the originals of the latest 32,768 runs of copies, and not across an encoding.
//
// After [Text.UnmarshalBinary], the History compares the text with the replaced one at its next use:
//   - An equal or later state of the document keeps all edits.
//   - For an earlier state, the History forgets the edits that the text lacks.
//   - For another document, it forgets all edits.
//
// An idle History keeps the replaced text in memory until its next use.
//
// A document has no identity. So another document passes for a state of this one if their replicas typed the same
// characters at the same places. A deleted character matches any other, unless the History has recorded its deletion and
// the other character is visible. To be certain, use a new History for each document.
//
// It keeps the last MaxGroups groups. It is not safe for concurrent use, and neither is its Text.
type History struct {
	MaxGroups int // default 1000

	text       *Text
	id         coterie.NodeID
	undo, redo [][]change
	open       bool      // the last group of undo takes further changes
	rewound    *rewind   // the History knows the calls of Rewind up to this entry
	replaced   *replaced // has the text that the edits belong to, if UnmarshalBinary was called since the last use
}

// change is one edit: characters that became visible, or characters that were deleted, with their text.
type change struct {
	chars []span
	text  string
	gen   uint8  // the generation of deleted characters
	upto  uint32 // operations of the replica after the edit
	// The place of deleted characters: after and before these characters, at this position. Both are zero at an end of
	// the text.
	after, before clock.Dot
	pos           int
}

// NewHistory returns a History of edits at replica id. Only that replica itself may use its id.
func NewHistory(t *Text, id coterie.NodeID) *History {
	if t.rewound == nil {
		t.rewound = &rewind{}
	}
	return &History{text: t, id: id, rewound: t.rewound, replaced: t.nextReplaced()}
}

// Insert inserts text like Text.Insert.
func (h *History) Insert(pos int, s string) (Delta, error) {
	h.text.holdPanic()
	defer h.text.releasePanic()
	h.forgetLost()
	d, err := h.text.Insert(h.id, pos, s)
	if err == nil && !d.IsEmpty() {
		h.record(insertionOf(&d))
	}
	return d, err
}

// Delete deletes text like Text.Delete.
func (h *History) Delete(pos, n int) (Delta, error) {
	h.text.holdPanic()
	defer h.text.releasePanic()
	h.forgetLost()
	d, c, err := h.erase(pos, n)
	if err == nil && !d.IsEmpty() {
		h.record(c)
	}
	return d, err
}

// erase deletes n characters, and returns the change.
func (h *History) erase(pos, n int) (d Delta, c change, err error) {
	c = change{text: h.text.Slice(pos, n), after: h.text.CharAt(pos - 1), before: h.text.CharAt(pos + n), pos: pos}
	d, err = h.text.Delete(h.id, pos, n)
	c.gen = d.op.gen
	for s := range d.op.allSpans {
		c.chars = append(c.chars, s)
	}
	return d, c, err
}

func insertionOf(d *Delta) change { return change{chars: []span{{d.op.id, d.op.seq, d.op.n}}} }

// record adds an edit to the open group. After that, undone edits can no longer be redone.
func (h *History) record(c change) {
	h.redo, c.upto = nil, h.upto()
	if !h.open {
		h.undo = append(h.undo, nil)
		h.open = true
	}
	last := &h.undo[len(h.undo)-1]
	*last = append(*last, c)
	limit := h.MaxGroups
	if limit <= 0 {
		limit = 1000
	}
	if len(h.undo) > limit {
		h.undo = slices.Delete(h.undo, 0, len(h.undo)-limit)
	}
}

// forgetLost drops the edits that are no longer part of the text. It must run before an edit, which may reuse their names.
func (h *History) forgetLost() {
	h.forgetRewound()
	h.forgetReplaced()
}

// forget drops the lost edits from both stacks.
func (h *History) forget(lost func(change) bool) {
	groups := len(h.undo)
	h.undo, h.redo = without(h.undo, lost), without(h.redo, lost)
	h.open = h.open && len(h.undo) == groups
}

// without removes the lost edits from a stack, and the groups that had no other edits.
func without(groups [][]change, lost func(change) bool) [][]change {
	kept := groups[:0]
	for _, group := range groups {
		if rest := slices.DeleteFunc(group, lost); len(rest) > 0 || len(group) == 0 {
			kept = append(kept, rest)
		}
	}
	return kept
}

// upto returns the number of operations of the replica.
func (h *History) upto() uint32 { return h.text.replicas[h.text.known(h.id)].upto }

// Commit ends the group of edits. Later edits belong to a new group.
func (h *History) Commit() { h.open = false }

// Undo reverts the last group and returns the delta. The result ok is false if there is no group.
func (h *History) Undo() (d Delta, ok bool, err error) { return h.revert(&h.undo, &h.redo) }

// Redo repeats the group that was undone last and returns the delta. The result ok is false if there is no group.
func (h *History) Redo() (d Delta, ok bool, err error) { return h.revert(&h.redo, &h.undo) }

// revert reverts the last group of one stack, last edit first. It pushes the edits that would cancel this onto the
// other stack.
func (h *History) revert(from, to *[][]change) (d Delta, ok bool, err error) {
	h.text.holdPanic()
	defer h.text.releasePanic()
	h.forgetLost()
	if len(*from) == 0 {
		return d, false, nil
	}
	h.open = false
	group := (*from)[len(*from)-1]
	*from = (*from)[:len(*from)-1]
	var back []change
	for _, c := range slices.Backward(group) {
		done, inverse, err := h.invert(c)
		d.add(&done)
		back = append(back, inverse...)
		if err != nil {
			return d, true, err
		}
	}
	for i := range back {
		back[i].upto = h.upto()
	}
	*to = append(*to, back)
	return d, true, nil
}

// invert makes the opposite of an edit, and returns the changes that it made, which can be inverted again.
func (h *History) invert(c change) (d Delta, back []change, err error) {
	if c.text != "" {
		return h.bringBack(c)
	}
	for _, s := range c.chars {
		for s.n > 0 && err == nil {
			at, k, n, _ := h.text.part(&s)
			if at == 0 || h.text.blocks[at].dead {
				continue
			}
			var one Delta
			var inverse change
			one, inverse, err = h.erase(h.text.rank(at)+int(k), int(n))
			if err == nil {
				d.add(&one)
				back = append(back, inverse)
			}
		}
	}
	return d, back, err
}

// part removes the next characters from a span whose latest names are in one block, or which were dropped.
func (t *Text) part(s *span) (at, k, n uint32, name charID) {
	name, n = t.latest(charID{t.known(s.id), s.seq}, s.n)
	if at, k = t.lookup(name); at != 0 {
		n = min(n, t.blocks[at].n-k)
	} else {
		n = t.gap(name.replica, name.seq, n)
	}
	s.seq, s.n = s.seq+n, s.n-n
	return at, k, n, name
}

// bringBack restores deleted characters.
func (h *History) bringBack(c change) (d Delta, back []change, err error) {
	t := h.text
	text, came := c.text, change{}
	for _, s := range c.chars {
		for s.n > 0 {
			original := charID{t.known(s.id), s.seq}
			at, _, n, name := t.part(&s)
			size := bytesOf(text, n)
			chars := span{t.replicas[name.replica].id, name.seq, n}
			var one Delta
			switch b := &t.blocks[at]; {
			case name != original, at != 0 && (!b.dead || b.gen > c.gen): // restored by another, and perhaps deleted again
			case at != 0 && b.fate == revocable && b.gen < lastGen && !t.plain:
				one, err = t.restore(h.id, chars, text[:size])
			default:
				one, err = t.insertCopy(h.id, h.place(c, at), chars, text[:size])
				chars = span{h.id, one.op.seq, n}
			}
			if err != nil {
				return d, append(back, came), err
			}
			if !one.IsEmpty() {
				d.add(&one)
				came.chars = append(came.chars, chars)
			}
			text = text[size:]
			c.after = clock.Dot{Node: chars.id, Seq: uint64(chars.seq + n - 1)}
		}
	}
	return d, append(back, came), nil
}

// place returns the position at which to insert a copy of deleted characters. It is beside a visible neighbour if there
// is one, otherwise at their block, or else at their old position.
func (h *History) place(c change, block uint32) int {
	if pos, visible := h.text.visiblePosition(c.after); visible {
		return pos + 1
	}
	if pos, visible := h.text.visiblePosition(c.before); visible {
		return pos
	}
	if block != 0 {
		return h.text.rank(block)
	}
	return min(c.pos, h.text.Len())
}

// visiblePosition returns the position of a character that is not deleted.
func (t *Text) visiblePosition(c clock.Dot) (pos int, visible bool) {
	if c.IsZero() {
		return 0, false
	}
	name, _ := t.latest(charID{t.known(c.Node), uint32(c.Seq)}, 1)
	at, k := t.lookup(name)
	if at == 0 || t.blocks[at].dead {
		return 0, false
	}
	return t.rank(at) + int(k), true
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state.
func (h *History) UnmarshalJSON([]byte) error { return wire.RefuseJSON(h) }
