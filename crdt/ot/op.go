package ot

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"strings"
	"unicode/utf8"
)

// Op is an immutable change of a text. Positions count code points from 0. The zero value changes nothing.
// A bad argument, such as a negative position or invalid UTF-8, gives an invalid Op. So does each use of an invalid Op.
// Its Apply and MarshalJSON return [ErrInvalid].
type Op struct {
	at    int    // the first skip, kept apart so that a moved Op shares its parts; -1 if the Op is invalid
	parts []part // no part is empty, neighbours differ in kind, and neither end is a skip
}

func (o Op) err() error {
	if o.at < 0 {
		return fmt.Errorf("%w: an op has a negative number, text that is not UTF-8, or a span over %d code points", ErrInvalid, maxSpan)
	}
	return nil
}

// all yields the first skip and the parts.
func (o Op) all(yield func(part) bool) {
	ok := o.at <= 0 || yield(part{skip, o.at, ""})
	for i := 0; ok && i < len(o.parts); i++ {
		ok = yield(o.parts[i])
	}
}

// part is one step through the text.
type part struct {
	kind byte
	n    int    // the length in code points
	text string // the inserted text; the deleted text, if the sender has named it
}

const (
	skip = iota
	insert
	remove

	maxSpan = 1 << 29 // bounds the sum of the lengths in an Op, so that no int overflows
)

// Insert returns the Op that inserts s at pos.
func Insert(pos int, s string) Op { return Replace(pos, 0, s) }

// Delete returns the Op that deletes n code points at pos.
func Delete(pos, n int) Op { return Replace(pos, n, "") }

// Replace returns the Op that replaces n code points at pos by s.
func Replace(pos, n int, s string) Op {
	if min(pos, n) < 0 || max(pos, n) > maxSpan || !utf8.ValidString(s) {
		return Op{at: -1}
	}
	var b builder
	b.add(part{skip, pos, ""})
	b.add(part{insert, utf8.RuneCountInString(s), s})
	b.add(part{remove, n, ""})
	return b.finish()
}

// IsEmpty reports whether o is valid and neither inserts nor deletes.
func (o Op) IsEmpty() bool { return len(o.parts) == 0 && o.at == 0 }

// Apply returns the changed text. If o reaches past the end, it returns text and [ErrInvalid].
// The text must be valid UTF-8. Apply does not check that, because the check takes longer than the change.
func (o Op) Apply(text string) (string, error) {
	pieces, err := split(o, text, make([]string, 0, 8))
	return strings.Join(pieces, ""), err
}

// Append is Apply for callers that reuse a buffer, which is several times faster for a long text.
// It appends the result to dst, which must not overlap text.
func (o Op) Append(dst, text []byte) ([]byte, error) {
	pieces, err := split(o, text, make([][]byte, 0, 8))
	for _, p := range pieces {
		dst = append(dst, p...)
	}
	return dst, err
}

// split returns the pieces of the changed text, in the memory of the empty slice pieces.
func split[T string | []byte](o Op, text T, pieces []T) ([]T, error) {
	rest := text
	for p := range o.all {
		if p.kind == insert {
			pieces = append(pieces, T(p.text))
			continue
		}
		i, ok := offset(rest, p.n)
		if !ok {
			return append(pieces[:0], text), fmt.Errorf("%w: the edit reaches past the end of %d code points", ErrInvalid, len([]rune(string(text))))
		}
		if p.kind == skip {
			pieces = append(pieces, rest[:i])
		}
		rest = rest[i:]
	}
	return append(pieces, rest), o.err()
}

// Compose returns one Op with the effect of o and then next.
func (o Op) Compose(next Op) Op {
	b, r := builder{parts: make([]part, 0, len(o.parts)+len(next.parts)+1), invalid: min(o.at, next.at) < 0}, o.reader()
	for q := range next.all {
		for q.kind != insert && q.n > 0 {
			p := r.take(q.n, remove)
			if p.kind == remove {
				b.add(p)
			} else if over := q.cut(p.n); over.kind == skip {
				b.add(p)
			} else if p.kind == skip {
				b.add(over)
			}
		}
		b.add(q)
	}
	b.add(r.head)
	return b.finish(r.rest...)
}

// Side orders two concurrent insertions at one position.
type Side bool

// The insertion of the Left side comes first.
const (
	Left  Side = false
	Right Side = true
)

// Transform returns o as it applies after other, where both were made for one text. The argument side is the side of o.
// Applying a and b.Transform(a, Right) gives the same text as applying b and a.Transform(b, Left).
func (o Op) Transform(other Op, side Side) Op {
	if len(o.parts) == 1 && len(other.parts) == 1 { // most edits change one place, and then need no allocation
		switch p, q := &o.parts[0], &other.parts[0]; {
		case o.at+p.n <= other.at, p.kind == insert && o.at == other.at && (side == Left || q.kind == remove):
			return o
		case q.kind == remove && other.at+q.n <= o.at:
			return Op{o.at - q.n, o.parts}
		case q.kind == remove && o.at == other.at && p.n <= q.n:
			return Op{}
		case q.kind == insert && other.at <= o.at && o.at+p.n+q.n <= maxSpan:
			return Op{o.at + q.n, o.parts}
		}
	}
	return o.interleave(other, side)
}

func (o Op) interleave(other Op, side Side) Op {
	b, r := builder{parts: make([]part, 0, len(o.parts)+1), invalid: min(o.at, other.at) < 0}, o.reader()
	for q := range other.all {
		if !r.more() {
			break
		}
		if q.kind == insert {
			if side == Left && r.head.kind == insert {
				b.add(r.head.cut(r.head.n))
			}
			b.add(part{skip, q.n, ""})
			continue
		}
		for q.n > 0 && r.more() {
			p := r.take(q.n, insert)
			if p.kind != insert {
				q.n -= p.n
			}
			if p.kind == insert || q.kind == skip {
				b.add(p)
			}
		}
	}
	b.add(r.head)
	return b.finish(r.rest...)
}

// Cursor returns the position of a cursor after o. The cursor stays before an insertion at its own position.
func (o Op) Cursor(pos int) int {
	ahead := pos
	for p := range o.all {
		switch {
		case ahead <= 0:
			return pos
		case p.kind == insert:
			pos += p.n
			continue
		case p.kind == remove:
			pos -= min(p.n, ahead)
		}
		ahead -= p.n
	}
	return pos
}

// offset returns the bytes of the first n code points of s, and whether s has so many.
func offset[T string | []byte](s T, n int) (i int, ok bool) {
	// The mask has one bit for each continuation byte, 10xxxxxx, of eight bytes.
	mask := func(b []byte) uint64 { w := binary.LittleEndian.Uint64(b); return w &^ (w << 1) & 0x8080808080808080 }
	for ; n >= 32 && i+32 <= len(s); i += 32 {
		b := []byte(s[i : i+32])
		n -= 32 - bits.OnesCount64(mask(b)|mask(b[8:])>>1|mask(b[16:])>>2|mask(b[24:])>>3)
	}
	for ; i < len(s) && (n > 0 || !utf8.RuneStart(s[i])); i++ {
		if utf8.RuneStart(s[i]) {
			n--
		}
	}
	return i, n == 0
}

// cut removes the first n code points from p and returns them.
func (p *part) cut(n int) part {
	i := len(p.text)
	if i > 0 && n < p.n {
		i, _ = offset(p.text, n)
	}
	first := part{p.kind, n, p.text[:i]}
	p.n, p.text = p.n-n, p.text[i:]
	return first
}

// reader cuts the parts of an Op at the borders of another Op's parts.
type reader struct {
	head part
	rest []part
}

func (o Op) reader() reader { return reader{part{skip, max(o.at, 0), ""}, o.parts} }

func (r *reader) more() bool {
	if r.head.n == 0 && len(r.rest) > 0 {
		r.head, r.rest = r.rest[0], r.rest[1:]
	}
	return r.head.n > 0
}

// take returns at most n code points, but never splits a part of the kind whole. Skips follow the last part.
func (r *reader) take(n int, whole byte) part {
	if !r.more() {
		return part{skip, n, ""}
	}
	if r.head.kind == whole {
		n = r.head.n
	}
	return r.head.cut(min(n, r.head.n))
}

// builder establishes the invariants of an Op.
type builder struct {
	parts   []part
	span    int64
	invalid bool
	joined  strings.Builder // the text of the last part after a join; repeated concatenation would take quadratic time
}

func (b *builder) add(p part) {
	if p.n == 0 {
		return
	}
	b.span += int64(p.n)
	if len(b.parts) == 0 || b.parts[len(b.parts)-1].kind != p.kind {
		b.parts = append(b.parts, p)
		b.joined.Reset()
		return
	}
	last := &b.parts[len(b.parts)-1]
	last.n += p.n
	if last.text == "" || p.text == "" {
		last.text = ""
		return
	}
	b.joined.WriteString(last.text[b.joined.Len():])
	b.joined.WriteString(p.text)
	last.text = b.joined.String()
}

func (b *builder) finish(rest ...part) Op {
	for _, p := range rest {
		b.add(p)
	}
	if n := len(b.parts); n > 0 && b.parts[n-1].kind == skip {
		b.parts = b.parts[:n-1]
	}
	switch {
	case b.invalid || b.span > maxSpan:
		return Op{at: -1}
	case len(b.parts) == 0:
		return Op{}
	case b.parts[0].kind == skip:
		return Op{b.parts[0].n, b.parts[1:]}
	}
	return Op{0, b.parts}
}
