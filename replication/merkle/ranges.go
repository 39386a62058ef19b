package merkle

import (
	"cmp"
	"math"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// compare finds the differences of a part of places as far as it can, given the peer's fingerprint of the part. If sure
// is set, the peer says that a single key differs. It reports whether the part is equal on both sides.
func (x *Exchange) compare(head uint64, depth int, theirs Fingerprint, sure bool) (equal bool) {
	const guessDepth = 4 // where a quotient of several differences is a place of the part once in 16 times
	s := prefix(head, depth)
	mine := x.tree.fingerprint(s)
	if mine == theirs {
		return true
	}
	if theirs == (Fingerprint{}) {
		x.lefts = append(x.lefts, s)
		return false
	}
	d := mine.minus(theirs)
	if place, ok := d.place(); ok && s.low <= place && place < s.high {
		switch own := len(x.tree.at(place)); {
		case d.Count == 1 && x.left(place, Digest(d.Sum)):
			return false
		case d.Count == 0 && own == 1, d.Count == -1 && own == 0 && (sure || depth >= guessDepth):
			x.guesses = append(x.guesses, guess{place, depth, part{head, theirs}})
			return false
		}
	}
	x.several(head, depth, mine, theirs)
	return false
}

// several notes a part where more than one key differs.
func (x *Exchange) several(head uint64, depth int, mine, theirs Fingerprint) {
	const fewInPart = 3 // cheaper to list than to split
	if theirs.Count <= fewInPart || mine.Count == 0 || depth == placeBits {
		x.lists = append(x.lists, prefix(head, depth))
		return
	}
	x.part(depth, part{head, theirs})
}

func (x *Exchange) part(depth int, p part) {
	if x.levels == nil {
		x.levels = make([]level, placeBits+1)
	}
	l := &x.levels[depth]
	l.parts, l.sorted = append(l.parts, p), false
	x.waiting++
}

// askSplit asks for the fingerprints within parts of one depth, the shallowest if there are not too many.
func (x *Exchange) askSplit() {
	depth := 0
	for len(x.levels[depth].parts) == 0 {
		depth++
	}
	if x.waiting > manyParts {
		for depth = placeBits; len(x.levels[depth].parts) == 0; {
			depth--
		}
	}
	l := &x.levels[depth]
	if !l.sorted {
		x.waiting -= len(l.parts)
		slices.SortFunc(l.parts, func(a, b part) int { return cmp.Compare(a.prefix, b.prefix) })
		l.parts = slices.CompactFunc(l.parts, func(a, b part) bool { return a.prefix == b.prefix })
		x.waiting += len(l.parts)
		l.sorted = true
	}
	width := x.width(depth, len(l.parts))
	n := min(len(l.parts), splitRoom(width))
	x.splits = slices.Clone(l.parts[:n])
	if l.parts = l.parts[n:]; len(l.parts) == 0 {
		l.parts = nil
	}
	x.waiting -= n
	prefixes := make([]uint64, n)
	for i, p := range x.splits {
		prefixes[i] = p.prefix
	}
	x.ask(request{header: header{kind: kindSplit}, depth: depth, width: width, prefixes: prefixes})
}

// width is the number of bits by which parts are split. One differing key in a part costs least, and fewer rounds are
// worth some bytes once few parts are left.
func (x *Exchange) width(depth, parts int) int {
	width := int(math.Round(math.Log2(max(x.levels[depth].crowd, 1))))
	switch {
	case parts <= 4:
		width = max(width, 4)
	case parts <= 16:
		width = max(width, 2)
	}
	most := maxWidth
	if depth > 0 {
		most = 4
	}
	return min(max(width, 1), most, placeBits-depth)
}

func (x *Exchange) receiveSplit(r *wire.Reader) error {
	depth, width := x.asked.depth+x.asked.width, x.asked.width
	told := make([]Fingerprint, 0, len(x.splits)<<width)
	for _, p := range x.splits {
		rest := p.theirs
		for range 1<<width - 1 {
			f := readFingerprint(r)
			told = append(told, f)
			rest = rest.minus(f)
		}
		told = append(told, rest) // the last part is the remainder, unless the peer changed meanwhile
	}
	if err := r.Done(); err != nil {
		return err
	}
	equal := 0
	for i, theirs := range told {
		head := x.splits[i>>width].prefix<<width | uint64(i)&(1<<width-1)
		if x.compare(head, depth, theirs, false) {
			equal++
		}
	}
	// If parts have c differing keys each on average, by chance a share of e^-c has none. The parts that are left have
	// several, c+1 on average or a little more.
	c := -math.Log(max(float64(equal), 0.5) / float64(len(told)))
	x.levels[depth].crowd = c + 1
	x.splits = nil
	return nil
}
