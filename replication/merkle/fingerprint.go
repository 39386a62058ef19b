package merkle

import "math/bits"

// prime is 2^61-1, a Mersenne prime. Sums are taken in the field of its residues, where division is possible. The
// division finds a single differing key in the difference of two fingerprints.
const prime = 1<<61 - 1

// Fingerprint summarizes the keys of a range: how many there are, the sum of their digests, and the sum of each digest
// times the place of its key. Both sums are modulo 2^61-1. Sums commute, so that equal contents have equal fingerprints
// whatever the order of the operations was. The fingerprint of a range is the sum of the fingerprints of its parts.
// Fingerprints are compared by ==.
type Fingerprint struct {
	Count  int    // keys in the range
	Sum    uint64 // sum of the digests
	Moment uint64 // sum of digest times place
}

// one is the fingerprint of one key.
func one(place uint64, digest Digest) Fingerprint {
	return Fingerprint{Count: 1, Sum: uint64(digest), Moment: mulMod(place, uint64(digest))}
}

func (f Fingerprint) plus(g Fingerprint) Fingerprint {
	return Fingerprint{f.Count + g.Count, addMod(f.Sum, g.Sum), addMod(f.Moment, g.Moment)}
}

func (f Fingerprint) minus(g Fingerprint) Fingerprint {
	return Fingerprint{f.Count - g.Count, subMod(f.Sum, g.Sum), subMod(f.Moment, g.Moment)}
}

// place returns the place of the one key in which two contents differ, given the difference of their fingerprints. The
// key is missing on one side or has another digest there. In either case its place is the quotient of moment and sum.
// If several keys differ, the quotient is a random number, so that the caller must check the result. ok is false if the
// number is not a valid place.
func (f Fingerprint) place() (place uint64, ok bool) {
	if f.Sum == 0 || f.Count < -1 || f.Count > 1 {
		return 0, false
	}
	place = mulMod(f.Moment, inverse(f.Sum))
	return place, place < places
}

// addMod, subMod and mulMod calculate with residues in [0, prime). They have no branches, because a processor cannot
// predict branches on random numbers.
func addMod(a, b uint64) uint64 { return wrap(a + b - prime) }

func subMod(a, b uint64) uint64 { return wrap(a - b) }

// wrap adds prime to a negative number.
func wrap(x uint64) uint64 { return x + prime&uint64(int64(x)>>63) }

func mulMod(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	// hi*2^64 + lo = (hi*8 + lo>>61) * 2^61 + lo&prime, and 2^61 is 1.
	return addMod(lo&prime, hi<<3|lo>>61)
}

// inverse returns 1/a for a other than 0: by Fermat a^(prime-2), and prime-2 is 59 ones, a zero and a one in binary.
func inverse(a uint64) uint64 {
	ones, n := a, 1 // a to the power of n ones
	for bit := 1 << 4; bit > 0; bit >>= 1 {
		ones = mulMod(squared(ones, n), ones)
		n *= 2
		if 59&bit != 0 {
			ones = mulMod(squared(ones, 1), a)
			n++
		}
	}
	return mulMod(squared(ones, 2), a)
}

// squared returns a^(2^n).
func squared(a uint64, n int) uint64 {
	for range n {
		a = mulMod(a, a)
	}
	return a
}
