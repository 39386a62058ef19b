package merkle

import "math/bits"

// sketchCells is how many cells of the sketch a tree keeps up to date: enough for about 40 differing keys.
const sketchCells = 64

// cell is one coded symbol of the sketch: the sum over a pseudo-random part of the keys.
type cell struct {
	sum   Fingerprint
	check uint64 // sum of checkOf, modulo 2^64; messages carry the low 32 bits
}

func (c cell) plus(change Fingerprint, check uint64) cell {
	return cell{c.sum.plus(change), c.check + check}
}

func (c cell) minus(d cell) cell { return cell{c.sum.minus(d.sum), c.check - d.check} }

// zero reports whether a difference of cells shows no differing key.
func (c cell) zero() bool { return c.sum == Fingerprint{} && uint32(c.check) == 0 }

// checkOf is another hash of a key's place and digest. It shows whether the difference of a cell is a single key.
func checkOf(place uint64, digest Digest) uint64 {
	return mix(uint64(digest)*0x9e3779b97f4a7c15 + place)
}

// sketch is the beginning of a rateless sketch: the coded symbols of Yang, Gilad and Alizadeh, "Practical Rateless Set
// Reconciliation" (2024). The receiver takes as many symbols as it needs. A key is in cell i with probability 1/(1+i/2)
// (their section 4.2), all of its own, which follow from its place. Cells hold fingerprints instead of exclusive ors,
// so that a key whose version differs is one difference and not two.
type sketch [sketchCells]cell

func (s *sketch) add(place uint64, change Fingerprint, check uint64) {
	for cells := cellsOf(place); cells != 0; cells &= cells - 1 {
		c := &s[bits.TrailingZeros64(cells)]
		*c = c.plus(change, check)
	}
}

const (
	// nearCells are chosen by some bits of a hash of the place, the far ones by others. Keys with the same bits in one
	// choice differ in the other. A million keys are summed up by class of bits first, then the classes by cell.
	nearCells = 16
	classBits = 12
	classes   = 1 << classBits
)

// classesOf returns the classes that determine the near and the far cells of a place.
func classesOf(place uint64) (near, far uint64) {
	x := mix(place)
	return x % classes, x >> classBits % classes
}

// cellsOf returns the cells of a place, a bit for each; 0 is always one.
func cellsOf(place uint64) uint64 {
	near, far := classesOf(place)
	return nearOf(near) | farOf(far)
}

func nearOf(class uint64) uint64 { return 1 | chain(class, 0, nearCells) }

func farOf(class uint64) uint64 { return chain(class+classes, nearCells-1, sketchCells) }

// chain pseudo-randomly chooses the cells after one and before another.
func chain(seed uint64, after, end int) (cells uint64) {
	random, left := mix(seed), 8
	for {
		if left == 0 {
			seed += 2 * classes
			random, left = mix(seed), 8
		}
		after = int(steps[after][random&0xff])
		random >>= 8
		left--
		if after >= end {
			return cells
		}
		cells |= 1 << after
	}
}

// classSums is a sketch under construction: the sums over the keys of each class.
type classSums [2][classes]cell

func (c *classSums) add(place uint64, change Fingerprint, check uint64) {
	near, far := classesOf(place)
	c[0][near] = c[0][near].plus(change, check)
	c[1][far] = c[1][far].plus(change, check)
}

// sketch sums up the classes.
func (c *classSums) sketch() (s sketch) {
	for i, cellsOf := range [2]func(uint64) uint64{nearOf, farOf} {
		for class := range uint64(classes) {
			sum := &c[i][class]
			for cells := cellsOf(class); cells != 0; cells &= cells - 1 {
				at := bits.TrailingZeros64(cells)
				s[at] = s[at].plus(sum.sum, sum.check)
			}
		}
	}
	return s
}

// steps has, for a cell of a key and 8 random bits, the key's next cell. From cell i the next one is beyond k with
// probability (i+1)(i+2)/((k+1)(k+2)), the product of 1-1/(1+j/2) for j from i+1 to k.
var steps = newSteps()

func newSteps() (table [sketchCells][256]uint8) {
	for i := range table {
		k := sketchCells
		for random := range 256 { // ascending, so that the next cell gets nearer
			for k > i+1 && k*(k+1)*(2*random+1) >= (i+1)*(i+2)*512 {
				k--
			}
			table[i][random] = uint8(k)
		}
	}
	return table
}
