package text

import (
	"fmt"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
)

// A restored character keeps its name. So it is at its old place, anchors lead to it, and it occurs only once if two
// users restore it. For this, each character has a generation: 0 after its insertion, and one more after each deletion
// and each restoration. Characters of even generations are visible. If two operations concern the same character, the
// higher generation wins.

// restored describes characters that an operation restored, or copied if by.gen is 0. Since needs it until all
// replicas know the operation.
type restored struct {
	chars charID
	n     uint32
	by    death
}

// lastGen is the generation after which a character can only be copied.
const lastGen = 250

// nextGen returns the generation of n characters from pos on after their deletion.
func (t *Text) nextGen(pos, n int) (gen uint8) {
	if !t.again {
		return 1
	}
	at, start := t.tree.find(pos)
	for left := n + pos - start; left > 0; at = t.following(at) {
		if b := &t.blocks[at]; !b.dead {
			gen = max(gen, b.gen)
			left -= int(b.n)
		}
	}
	return gen + 1
}

// Plain sets whether an undo always inserts copies of deleted characters, without naming the originals to other
// replicas. Set it to true while this replica may have missed a collection; see the package comment.
func (t *Text) Plain(plain bool) { t.plain = plain }

// restore restores deleted characters at replica id. They must be deleted, and their fate not final.
func (t *Text) restore(id coterie.NodeID, s span, text string) (Delta, error) {
	h := t.handle(id)
	if err := t.room(h, 1, len(text)); err != nil {
		return Delta{}, err
	}
	o := op{id: id, seq: t.replicas[h].upto + 1, span: s, text: text}
	t.each(s, func(at, _, _ uint32) { o.gen = max(o.gen, t.blocks[at].gen+1) })
	t.revive(h, &o, false)
	t.advance(h, o.seq) // a watcher must not see a version that covers half an operation
	t.notifyDelayed()
	return Delta{op: o}, nil
}

// each calls f with the parts of the blocks that contain characters of a span. The function f may split these blocks.
func (t *Text) each(s span, f func(at, k, m uint32)) {
	h := t.known(s.id)
	for s.n > 0 {
		at, k := t.lookup(charID{h, s.seq})
		m := uint32(0)
		if at == 0 { // dropped, or no character
			m = t.gap(h, s.seq, s.n)
		} else {
			m = min(t.blocks[at].n-k, s.n)
			f(at, k, m)
		}
		s.seq, s.n = s.seq+m, s.n-m
	}
}

// revive applies a restoration of replica h, and records it for Since.
func (t *Text) revive(h uint32, o *op, remote bool) {
	text := o.text
	for s := range o.allSpans {
		text = t.reviveSpan(s, text, o, remote)
		t.restored = append(t.restored, restored{charID{t.known(s.id), s.seq}, s.n, death{h, o.seq, o.gen}})
	}
}

// reviveSpan makes characters visible in the generation of o, except characters with a later known deletion. It takes
// their content from the beginning of text, and returns the rest.
func (t *Text) reviveSpan(s span, text string, o *op, remote bool) (rest string) {
	t.again = true
	t.hint.block = 0
	next := s.seq
	t.each(s, func(at, k, m uint32) {
		seq := t.blocks[at].seq + k
		text = text[bytesOf(text, seq-next):]
		next = seq + m
		size := bytesOf(text, m)
		if t.blocks[at].gen < o.gen {
			t.reviveBlock(t.isolate(at, k, m), text[:size], o, remote)
		}
		text = text[size:]
	})
	return text[bytesOf(text, s.seq+s.n-next):]
}

func (t *Text) reviveBlock(at uint32, text string, o *op, remote bool) {
	b := &t.blocks[at]
	b.gen = o.gen
	if !b.dead {
		return
	}
	t.beginChange()
	b.dead, b.fate = false, revocable
	b.offset, b.size = uint32(len(t.bytes)), uint32(len(text))
	t.bytes = append(t.bytes, text...)
	t.live += len(text)
	t.length += int(b.n)
	t.count(at, int(b.n))
	if len(t.watchers) > 0 {
		t.delayed = Change{Pos: t.rank(at), Inserted: text, By: o.id, Remote: remote}
	}
}

// isolate moves the characters k..k+m-1 of a block into their own block.
func (t *Text) isolate(at, k, m uint32) uint32 {
	if k > 0 {
		at = t.splitAt(at, k)
	}
	if m < t.blocks[at].n {
		t.splitAt(at, m)
	}
	return at
}

// bytesOf returns the number of bytes in the first n characters of s, or in all of s if it has fewer.
func bytesOf(s string, n uint32) (size int) {
	for ; n > 0 && size < len(s); n-- {
		_, k := utf8.DecodeRuneInString(s[size:])
		size += k
	}
	return size
}

// checkRestored returns an error if the characters that an operation restores do not exist.
func (t *Text) checkRestored(o *op) error {
	for s := range o.allSpans {
		found := uint32(0)
		t.each(s, func(_, _, m uint32) { found += m })
		if found < s.n {
			return fmt.Errorf("%w: characters %s:%d that %s:%d brings back", ErrBehind, s.id, s.seq, o.id, o.seq)
		}
	}
	return nil
}
