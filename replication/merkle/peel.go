package merkle

import (
	"math/bits"
	"slices"
)

// peeled is a differing key that a sketch reveals. The digest is 0 unless the key is in this tree only.
type peeled struct {
	place  uint64
	digest Digest
}

// peel decodes the difference to the cells of a peer (Yang, Gilad and Alizadeh 2024, section 3). A cell with a single
// differing key reveals this key. The key is then taken out of its other cells, until no such cell is left. ok reports
// whether all cells are then zero.
func (t *Tree) peel(theirs []cell) (found []peeled, ok bool) {
	var d sketch
	for i := range theirs {
		d[i] = t.sketch()[i].minus(theirs[i])
	}
	for again := true; again && len(found) <= len(theirs); {
		again = false
		for i := range theirs {
			p, pure := t.pure(d[i])
			if !pure {
				continue
			}
			found, again = append(found, p), true
			taken := d[i]
			for cells := cellsOf(p.place); cells != 0; cells &= cells - 1 {
				c := &d[bits.TrailingZeros64(cells)]
				*c = c.minus(taken)
			}
		}
	}
	for i := range theirs {
		if !d[i].zero() {
			return nil, false
		}
	}
	return found, true
}

// pure reports whether the difference of two cells is a single key.
func (t *Tree) pure(d cell) (p peeled, ok bool) {
	place, ok := d.sum.place()
	if !ok {
		return p, false
	}
	p.place = place
	own := t.at(place)
	check := uint32(d.check)
	switch d.sum.Count {
	case 1:
		p.digest = Digest(d.sum.Sum)
		has := func(it item) bool { return it.digest == p.digest }
		return p, check == uint32(checkOf(place, p.digest)) && slices.ContainsFunc(own, has)
	case 0:
		if len(own) != 1 {
			return p, false
		}
		mine := own[0].digest
		theirs := Digest(subMod(uint64(mine), d.sum.Sum))
		return p, check == uint32(checkOf(place, mine)-checkOf(place, theirs))
	}
	return p, len(own) == 0 && check == uint32(-checkOf(place, Digest(subMod(0, d.sum.Sum))))
}
