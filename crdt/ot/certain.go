package ot

import (
	"index/suffixarray"
	"slices"
	"strings"
)

const (
	maxContext = 64       // the code points of a long line that identify a change, on each side
	maxSearch  = 16 << 20 // the code points that one check may look up; many changes in repetitive text would take minutes
)

// span is one replacement of an Op: the code points from start up to end give way to inserted code points.
type span struct{ start, end, inserted int }

// spans returns the replacements of o, in order.
func (o Op) spans() (all []span) {
	if len(o.parts) == 0 {
		return nil
	}
	s := span{start: o.at, end: o.at}
	for _, p := range o.parts {
		switch p.kind {
		case insert:
			s.inserted += p.n
		case remove:
			s.end += p.n
		case skip:
			all = append(all, s)
			s = span{start: s.end + p.n, end: s.end + p.n}
		}
	}
	return append(all, s)
}

// touches reports whether a change of a overlaps a change of b, or is close to it.
func touches(a, b Op) bool {
	const margin = 2 // so few code points often match by chance
	others := b.spans()
	for _, change := range a.spans() {
		for len(others) > 0 && others[0].end+margin < change.start {
			others = others[1:]
		}
		if len(others) > 0 && others[0].start <= change.end+margin {
			return true
		}
	}
	return false
}

// isCertain reports whether each change of edit has exactly one place in the text to, and whether guess moves the change there.
// Both Ops apply to from, and guess leads to the text to.
func isCertain(edit, guess Op, from, to string) bool {
	if edit.IsEmpty() || guess.IsEmpty() {
		return true
	}
	if touches(edit, guess) {
		return false
	}
	edge := ""
	if strings.Contains(from, "\n") || strings.Contains(to, "\n") {
		edge = "\n" // otherwise the first and the last line could match a part of another line
	}
	m := matcher{from: newIndexed(edge + from + edge), to: newIndexed(edge + to + edge)}
	others := guess.spans()
	shift := 0
	for _, change := range edit.spans() {
		for len(others) > 0 && others[0].end < change.start {
			shift += others[0].inserted - (others[0].end - others[0].start)
			others = others[1:]
		}
		if !m.confirms(span{start: change.start + len(edge), end: change.end + len(edge)}, shift) {
			return false
		}
	}
	return true
}

// matcher finds the passages of one text in another text.
type matcher struct {
	from, to indexed
	searched int
}

// confirms reports whether the lines of a change have moved by shift, unchanged. Equal lines need equal neighbours too.
func (m *matcher) confirms(change span, shift int) bool {
	start, end := m.from.linesOf(change)
	for more := 1; m.searched < maxSearch; more *= 2 {
		passage := m.from.text[start:end]
		m.searched += len(passage)
		if !m.to.hasAt(passage, start+shift) {
			return false
		}
		if m.from.hasOnce(passage) && m.to.hasOnce(passage) {
			return true
		}
		if len(passage) == len(m.from.text) {
			return false
		}
		start = max(start-more, 0)
		end = min(end+more, len(m.from.text))
	}
	return false
}

// indexed is a text with an index, because an edit may have thousands of changes.
type indexed struct {
	text  []rune
	index *suffixarray.Index
}

func newIndexed(text string) indexed { return indexed{[]rune(text), suffixarray.New([]byte(text))} }

func (x indexed) hasOnce(passage []rune) bool {
	return len(x.index.Lookup([]byte(string(passage)), 2)) == 1
}

func (x indexed) hasAt(passage []rune, at int) bool {
	return at >= 0 && at+len(passage) <= len(x.text) && slices.Equal(x.text[at:at+len(passage)], passage)
}

// linesOf returns the lines of a change with the line breaks around them, within maxContext.
func (x indexed) linesOf(change span) (start, end int) {
	start = max(change.start-1, 0)
	for start > max(change.start-maxContext, 0) && x.text[start] != '\n' {
		start--
	}
	end = min(max(change.end, change.start+1), len(x.text)) // an insertion at the start of a line belongs to that line
	for end < min(change.end+maxContext, len(x.text)) && x.text[end-1] != '\n' {
		end++
	}
	return start, end
}
