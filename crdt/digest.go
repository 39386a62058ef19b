package crdt

import (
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

// hash returns the hash of the live dots in a range.
func (l *lane[P]) hash(index uint64) (h uint64) {
	for at, _ := l.find(index * digestRange); at.chunk < len(l.chunks); at = l.next(at) {
		seq := l.chunks[at.chunk][at.i].seq
		if seq/digestRange != index {
			break
		}
		h += mix(seq)
	}
	return h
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

// appendDigest appends the digest of a kernel.
func (k *kernel[P]) appendDigest(b []byte) ([]byte, error) {
	d := parsedDigest{seen: k.seen}
	for _, l := range k.lanes() {
		d.ranges = l.appendHashes(d.ranges)
	}
	return d.append(b)
}

// appendHashes appends the hash of each range with live dots.
func (l *lane[P]) appendHashes(hashes []rangeHash) []rangeHash {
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
	return hashes
}

// diff returns the part of the state that a state with the given digest lacks. That is the dots it has not seen, and
// the removal of dots that may still be live there but no longer here.
func (k *kernel[P]) diff(digest []byte) (d kernel[P], err error) {
	parsed, err := parseDigest(digest)
	if err != nil {
		return d, err
	}
	theirs := parsed.seen
	for _, h := range parsed.ranges {
		k.overwritten(h.id, h.index, h.hash, &theirs, &d.seen)
	}
	d.seen.Merge(without(k.seen, theirs))
	for r, p := range k.all() {
		if dot := k.dot(r); !theirs.Contains(dot) {
			d.insert(dot, p)
			d.forms.set(dot, k.forms.get(dot))
		}
	}
	return d, nil
}

// overwritten adds dots of a range to gone if the hashes differ: the dots that both sides know and that are not live
// here.
func (k *kernel[P]) overwritten(id coterie.NodeID, index, hash uint64, theirs, gone *clock.DotSet) {
	l := k.findLane(id)
	if (l < 0 && hash == 0) || (l >= 0 && k.live[l].hash(index) == hash) {
		return
	}
	first, last := max(index*digestRange, 1), index*digestRange+digestRange-1
	for seq := first; seq <= last; seq++ {
		dot := clock.Dot{Node: id, Seq: seq}
		if k.seen.Contains(dot) && theirs.Contains(dot) && !k.holds(dot) {
			gone.Add(dot)
		}
	}
}

// AppendDigest appends a digest of s, for another replica's Diff.
func (s ORSet[E]) AppendDigest(b []byte) ([]byte, error) { return s.kernel().appendDigest(b) }

// Diff returns the part of s that a state with the given digest lacks. It contains only the differences, or little
// more.
func (s ORSet[E]) Diff(digest []byte) (delta ORSet[E], err error) {
	k, err := s.kernel().diff(digest)
	if err != nil {
		return delta, err
	}
	delta.init().kernel = k
	delta.s.reindex()
	return delta, nil
}

// AppendDigest appends a digest of s, for another replica's Diff.
func (s RWSet[E]) AppendDigest(b []byte) ([]byte, error) { return s.kernel().appendDigest(b) }

// Diff returns the part of s that a state with the given digest lacks. It contains only the differences, or little
// more.
func (s RWSet[E]) Diff(digest []byte) (delta RWSet[E], err error) {
	k, err := s.kernel().diff(digest)
	if err != nil {
		return delta, err
	}
	delta.init().kernel = k
	delta.s.reindex()
	return delta, nil
}

// AppendDigest appends a digest of f, for another replica's Diff.
func (f EWFlag) AppendDigest(b []byte) ([]byte, error) { return f.s.kernel().appendDigest(b) }

// Diff returns the part of f that a state with the given digest lacks. It contains only the differences, or little
// more.
func (f EWFlag) Diff(digest []byte) (delta EWFlag, err error) {
	delta.s, err = f.s.Diff(digest)
	return delta, err
}

// AppendDigest appends a digest of f, for another replica's Diff.
func (f DWFlag) AppendDigest(b []byte) ([]byte, error) { return f.s.kernel().appendDigest(b) }

// Diff returns the part of f that a state with the given digest lacks. It contains only the differences, or little
// more.
func (f DWFlag) Diff(digest []byte) (delta DWFlag, err error) {
	delta.s, err = f.s.Diff(digest)
	return delta, err
}

// AppendDigest appends a digest of s, for another replica's Diff.
func (s MVRegister[T]) AppendDigest(b []byte) ([]byte, error) { return s.kernel().appendDigest(b) }

// Diff returns the part of s that a state with the given digest lacks. It contains only the differences, or little
// more.
func (s MVRegister[T]) Diff(digest []byte) (delta MVRegister[T], err error) {
	k, err := s.kernel().diff(digest)
	if err != nil {
		return delta, err
	}
	*delta.init() = k
	return delta, nil
}

func (s MVRegister[T]) kernel() *kernel[T] {
	if s.s == nil {
		return &kernel[T]{}
	}
	return s.s
}

// AppendDigest appends a digest of c, for another replica's Diff.
func (c CausalCounter) AppendDigest(b []byte) ([]byte, error) { return c.s.kernel().appendDigest(b) }

// Diff returns the part of c that a state with the given digest lacks. It contains only the differences, or little
// more.
func (c CausalCounter) Diff(digest []byte) (delta CausalCounter, err error) {
	delta.s, err = c.s.Diff(digest)
	return delta, err
}

// AppendDigest appends a digest of m, for another replica's Diff.
func (m ORMap[K, V]) AppendDigest(b []byte) ([]byte, error) {
	return m.fresh().or(m).s.appendDigest(b)
}

// Diff returns the part of m that a state with the given digest lacks. It contains only the differences, or little
// more.
func (m ORMap[K, V]) Diff(digest []byte) (delta ORMap[K, V], err error) {
	return diffOf(m, &m.fresh().or(m).s.kernel, digest)
}

// diffOf is Diff for a map or record v, whose kernel is k.
func diffOf[V Causal[V], P any](v V, k *kernel[P], digest []byte) (delta V, err error) {
	missing, err := k.diff(digest)
	if err != nil {
		return delta, err
	}
	delta = v.fresh()
	for d := range missing.dots() {
		delta.adopt(d, v)
	}
	delta.core().exchange(missing.seen)
	return delta, nil
}

// or returns o if it has memory, and m otherwise.
func (m ORMap[K, V]) or(o ORMap[K, V]) ORMap[K, V] {
	if o.s != nil {
		return o
	}
	return m
}
