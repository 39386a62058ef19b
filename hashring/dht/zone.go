package dht

import (
	"math"
	"math/bits"
)

// region holds the keys from first to last: one or more zones that follow each other in the tree of splits.
type region struct{ first, last Key }

func (r region) has(key Key) bool { return r.first <= key && key <= r.last }

// border returns the first key after the split that separates two places. a is below b.
func border(a, b Key) Key { return b &^ (math.MaxUint64 >> (shared(a, b) + 1)) }

// torus is a space with this number of dimensions. The bits of a key belong to the dimensions in turn.
type torus int

// zone is a box: an interval in each dimension.
type zone []region

// zone returns the box of the keys that share depth bits with the key.
func (t torus) zone(key Key, depth int) zone {
	z := make(zone, t)
	for axis := range z {
		n := 0
		for i := axis; i < depth; i, n = i+int(t), n+1 {
			z[axis].first |= key << i >> 63 << (63 - n)
		}
		z[axis].last = z[axis].first | math.MaxUint64>>n
	}
	return z
}

// zones divides a region into the fewest zones.
func (t torus) zones(r region) (all []zone) {
	for {
		depth := 64 - bits.TrailingZeros64(uint64(r.first))
		for r.first|math.MaxUint64>>depth > r.last {
			depth++
		}
		all = append(all, t.zone(r.first, depth))
		if r.first += math.MaxUint64>>depth + 1; r.first-1 == r.last {
			return all
		}
	}
}

// beyond returns one key behind each face of the zone.
func (z zone) beyond() (keys []Key) {
	for axis, side := range z {
		for _, outside := range []Key{side.first - 1, side.last + 1} {
			var key Key
			for i := range 64 {
				coordinate := z[i%len(z)].first
				if i%len(z) == axis {
					coordinate = outside
				}
				key = key<<1 | coordinate<<(i/len(z))>>63
			}
			keys = append(keys, key)
		}
	}
	return keys
}

// gap returns the square of the shortest distance between two sets of zones. It is 1 if they share a face, and 0 if they overlap.
func gap(from, to []zone) float64 {
	least := math.Inf(1)
	for _, a := range from {
		for _, b := range to {
			sum := 0.0
			for axis := range a {
				if a[axis].last < b[axis].first || b[axis].last < a[axis].first {
					d := float64(min(b[axis].first-a[axis].last, a[axis].first-b[axis].last))
					sum += float64(d * d) // The conversion forbids a fused operation, which rounds differently on some machines.
				}
			}
			least = min(least, sum)
		}
	}
	return least
}
