package crdt

import (
	"cmp"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// A digest is a short summary of a causal state. It has the causal context and, for each range of event numbers of a
// replica, a hash of the live dots in the range. The context shows which events another state lacks. But it does not
// show which known events have been overwritten or removed since, because they leave no trace. The hashes show in which
// ranges to look for them.

// digestRange is the number of event numbers that share a hash.
const digestRange = 256

// mix spreads a number over 64 bits (the finalizer of SplitMix64), so that different sets have different sums. It does
// not protect against a Byzantine peer.
func mix(n uint64) uint64 {
	n ^= n >> 30
	n *= 0xbf58476d1ce4e5b9
	n ^= n >> 27
	n *= 0x94d049bb133111eb
	return n ^ n>>31
}

// parsedDigest is the content of a digest.
type parsedDigest struct {
	seen   clock.DotSet
	ranges []rangeHash
}

// rangeHash is the hash of the live dots in one range of a replica.
type rangeHash struct {
	id          coterie.NodeID
	index, hash uint64
}

func parseDigest(digest []byte) (d parsedDigest, err error) {
	r := wire.NewReader(digest)
	if _, err := r.Format(format, "crdt digest"); err != nil {
		return d, err
	}
	if p := r.Bytes(); r.Err() == nil {
		if err := d.seen.UnmarshalBinary(p); err != nil {
			return d, err
		}
	}
	for r.Len() > 0 {
		id := coterie.NodeID(r.String())
		index := uint64(0)
		for range r.Count(9) {
			gap, hash := r.Uvarint(), r.Uint64()
			index += gap
			if r.Err() != nil || gap > clock.MaxTime || index > clock.MaxTime/digestRange {
				r.Fail("invalid range %d of replica %q", index, id)
				return d, decoded(kindORSet, r.Err())
			}
			d.ranges = append(d.ranges, rangeHash{id, index, hash})
		}
	}
	return d, r.Done()
}

// append is the reverse of parseDigest. The ranges must be sorted by replica and index.
func (d *parsedDigest) append(b []byte) ([]byte, error) {
	b, err := appendSized(append(b, format), d.seen.AppendBinary)
	for rest := d.ranges; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].id == rest[0].id {
			n++
		}
		b = wire.AppendUvarint(wire.AppendString(b, rest[0].id), uint64(n))
		last := uint64(0)
		for _, h := range rest[:n] {
			b = wire.AppendUint64(wire.AppendUvarint(b, h.index-last), h.hash)
			last = h.index
		}
		rest = rest[n:]
	}
	return b, err
}

// appendDigest appends the digest of v.
func appendDigest(b []byte, v shell) ([]byte, error) {
	k := storeOf(v).core()
	d := parsedDigest{k.base().seen, k.hashes()}
	return d.append(b)
}

// hashes returns the hash of each range with live dots, in the order of compareRanges.
func (k *kernel[P]) hashes() (hashes []rangeHash) {
	for _, l := range k.lanes() {
		start := len(hashes)
		for _, chunk := range l.chunks {
			for i := range chunk {
				index := chunk[i].seq / digestRange
				if n := len(hashes); n == start || hashes[n-1].index != index {
					hashes = append(hashes, rangeHash{id: l.id, index: index})
				}
				hashes[len(hashes)-1].hash += mix(chunk[i].seq)
			}
		}
	}
	return hashes
}

func compareRanges(a, b rangeHash) int {
	return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.index, b.index))
}

// diffContext returns the context of a digest, and the context of the delta for its state. The delta has the dots that the state
// has not seen, and the removal of dots that may still be live there but no longer in k.
func diffContext(k core, digest []byte) (theirs, delta clock.DotSet, err error) {
	parsed, err := parseDigest(digest)
	if err != nil {
		return theirs, delta, err
	}
	own := k.hashes()
	for _, h := range parsed.ranges {
		ownHash := uint64(0)
		if i, found := slices.BinarySearchFunc(own, h, compareRanges); found {
			ownHash = own[i].hash
		}
		if ownHash != h.hash {
			addOverwritten(k, h, parsed.seen, &delta)
		}
	}
	delta.Merge(without(k.base().seen, parsed.seen))
	return parsed.seen, delta, nil
}

// addOverwritten adds to gone the dots of a range that both sides know, and that are not live in k.
func addOverwritten(k core, h rangeHash, theirs clock.DotSet, gone *clock.DotSet) {
	seen := k.base().seen
	first, last := max(h.index*digestRange, 1), h.index*digestRange+digestRange-1
	for seq := first; seq <= last; seq++ {
		dot := clock.Dot{Node: h.id, Seq: seq}
		if seen.Contains(dot) && theirs.Contains(dot) && !k.holds(dot) {
			gone.Add(dot)
		}
	}
}

// diffKernel is Diff for a set or register, whose kernel has all data.
func diffKernel[P any](k *kernel[P], digest []byte) (d kernel[P], err error) {
	var theirs clock.DotSet
	if theirs, d.seen, err = diffContext(k, digest); err != nil {
		return d, err
	}
	for r, p := range k.all {
		if dot := k.dot(r); !theirs.Contains(dot) {
			d.insert(dot, p)
			d.forms.set(dot, k.forms.get(dot))
		}
	}
	return d, nil
}

// diffNested is Diff for a map or record.
func diffNested(v shell, digest []byte) (store, error) {
	whole := storeOf(v)
	theirs, seen, err := diffContext(whole.core(), digest)
	if err != nil {
		return nil, err
	}
	delta := v.fresh()
	for id := range replicasOf(whole.core().context()) {
		for _, seq := range whole.core().appendSeqs(nil, clock.Dot{Node: id, Seq: theirs.Contiguous(id)}) {
			if d := (clock.Dot{Node: id, Seq: seq}); !theirs.Contains(d) {
				delta.adopt(d, whole)
			}
		}
	}
	baseOf(delta).seen = seen
	return delta, nil
}

// AppendDigest appends a digest of s, for another replica's Diff.
func (s ORSet[E]) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, s) }

// Diff returns the part of s that a state with the given digest lacks. It contains only the differences, or little
// more.
func (s ORSet[E]) Diff(digest []byte) (delta ORSet[E], err error) {
	k, err := diffKernel(&s.init().kernel, digest)
	if err != nil {
		return delta, err
	}
	delta.init().setKernel(k)
	return delta, nil
}

// AppendDigest appends a digest of s, for another replica's Diff.
func (s RWSet[E]) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, s) }

// Diff returns the part of s that a state with the given digest lacks. It contains only the differences, or little
// more.
func (s RWSet[E]) Diff(digest []byte) (delta RWSet[E], err error) {
	k, err := diffKernel(&s.init().kernel, digest)
	if err != nil {
		return delta, err
	}
	delta.init().setKernel(k)
	return delta, nil
}

// AppendDigest appends a digest of f, for another replica's Diff.
func (f EWFlag) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, f) }

// Diff returns the part of f that a state with the given digest lacks. It contains only the differences, or little
// more.
func (f EWFlag) Diff(digest []byte) (delta EWFlag, err error) {
	delta.s, err = f.s.Diff(digest)
	return delta, err
}

// AppendDigest appends a digest of f, for another replica's Diff.
func (f DWFlag) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, f) }

// Diff returns the part of f that a state with the given digest lacks. It contains only the differences, or little
// more.
func (f DWFlag) Diff(digest []byte) (delta DWFlag, err error) {
	delta.s, err = f.s.Diff(digest)
	return delta, err
}

// AppendDigest appends a digest of s, for another replica's Diff.
func (s MVRegister[T]) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, s) }

// Diff returns the part of s that a state with the given digest lacks. It contains only the differences, or little
// more.
func (s MVRegister[T]) Diff(digest []byte) (delta MVRegister[T], err error) {
	k, err := diffKernel(&s.init().kernel, digest)
	if err != nil {
		return delta, err
	}
	delta.init().kernel = k
	return delta, nil
}

// AppendDigest appends a digest of c, for another replica's Diff.
func (c CausalCounter) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, c) }

// Diff returns the part of c that a state with the given digest lacks. It contains only the differences, or little
// more.
func (c CausalCounter) Diff(digest []byte) (delta CausalCounter, err error) {
	delta.s, err = c.s.Diff(digest)
	return delta, err
}

// AppendDigest appends a digest of m, for another replica's Diff.
func (m ORMap[K, V]) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, m) }

// Diff returns the part of m that a state with the given digest lacks. It contains only the differences, or little
// more.
func (m ORMap[K, V]) Diff(digest []byte) (delta ORMap[K, V], err error) {
	s, err := diffNested(m, digest)
	if err != nil {
		return delta, err
	}
	return m.wrap(s), nil
}
