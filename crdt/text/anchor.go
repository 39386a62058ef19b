package text

import (
	"fmt"

	"github.com/coterie-go/coterie/clock"
)

// Anchor is a place in the text that moves with the text: a cursor, or the end of a selection or comment. It stays
// beside its character even if that character is deleted and restored by an undo. It is a value that can be sent to
// other replicas. The zero Anchor is the beginning of the text.
//
// An Anchor does not name its document. Drop your anchors when you load another document, or an older state that you
// then edit. Their names may belong to other characters there.
type Anchor struct {
	Char   clock.Dot `json:"char"`   // the character; zero is the beginning of the text or, if Before, its end
	Before bool      `json:"before"` // the place is before the character, so text inserted there comes before the anchor too
}

// Anchor returns an anchor at position pos. If sticky is false, it is before the character at pos. If sticky is true,
// it is after the previous character. The two differ when text is inserted at pos. Positions outside the text count as
// the nearest end.
func (t *Text) Anchor(pos int, sticky bool) Anchor {
	pos = min(max(pos, 0), t.length)
	if sticky {
		if pos == 0 {
			return Anchor{}
		}
		return Anchor{Char: t.CharAt(pos - 1)}
	}
	if pos == t.length {
		return Anchor{Before: true}
	}
	return Anchor{Char: t.CharAt(pos), Before: true}
}

// CharAt returns the permanent name of the character at a position, or zero if there is none.
func (t *Text) CharAt(pos int) clock.Dot {
	if pos < 0 || pos >= t.length {
		return clock.Dot{}
	}
	at, start := t.tree.find(pos)
	b := &t.blocks[at]
	return clock.Dot{Node: t.replicas[b.replica].id, Seq: uint64(b.seq) + uint64(pos-start)}
}

// Position returns the current position of an Anchor. It returns ErrRange for a character that is unknown here or was
// collected.
func (t *Text) Position(a Anchor) (int, error) {
	if a.Char.IsZero() {
		if a.Before {
			return t.length, nil
		}
		return 0, nil
	}
	h := t.known(a.Char.Node)
	if h == 0 || a.Char.Seq > maxSeq {
		return 0, fmt.Errorf("%w: unknown character %v", ErrRange, a.Char)
	}
	name, _ := t.latest(charID{h, uint32(a.Char.Seq)}, 1)
	at, k := t.lookup(name)
	if at == 0 {
		return 0, fmt.Errorf("%w: unknown character %v", ErrRange, a.Char)
	}
	pos := t.rank(at)
	if !t.blocks[at].dead {
		pos += int(k)
		if !a.Before {
			pos++
		}
	}
	return pos, nil
}
