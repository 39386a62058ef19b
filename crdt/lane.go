package crdt

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// maxChunk is the capacity of a chunk. An insertion moves at most this many entries.
const maxChunk = 256

// lane holds the live dots of one replica, sorted, in non-empty chunks.
type lane[P any] struct {
	id     coterie.NodeID
	chunks [][]entry[P]
}

type entry[P any] struct {
	seq     uint64
	payload P
}

// spot is the place of an entry within a lane.
type spot struct{ chunk, i int }

// room is memory for the first lane of a kernel. A nested value is small, so it has its room in the same allocation. This
// saves most allocations and cache misses of a document.
type room[P any] struct {
	lanes  [1]lane[P]
	chunks [1][]entry[P]
}

// spare returns no lanes, but with the room and the entries as spare capacity.
func (r *room[P]) spare(entries []entry[P]) []lane[P] {
	r.chunks[0] = entries[:0]
	r.lanes[0].chunks = r.chunks[:0]
	return r.lanes[:0]
}

// extend appends an element that keeps the spare capacity inside it.
func extend[E any](s []E) []E {
	if len(s) < cap(s) {
		return s[:len(s)+1]
	}
	grown := append(s, *new(E))
	clear(s) // a room outlives its use, and must not pin payloads
	return grown
}

// missing appends the dots from..to that are live in l and not in o.
func (l *lane[P]) missing(o *lane[P], from, to uint64, gone []uint64) []uint64 {
	a, _ := l.find(from)
	b, _ := o.find(from)
	for a.chunk < len(l.chunks) {
		seq := l.chunks[a.chunk][a.i].seq
		if seq > to {
			break
		}
		for b.chunk < len(o.chunks) && o.chunks[b.chunk][b.i].seq < seq {
			b = o.next(b)
		}
		if b.chunk == len(o.chunks) || o.chunks[b.chunk][b.i].seq != seq {
			gone = append(gone, seq)
		}
		a = l.next(a)
	}
	return gone
}

// within reports whether a context has all dots of the lane.
func (l *lane[P]) within(seen clock.DotSet) bool {
	for at, _ := l.find(seen.Contiguous(l.id) + 1); at.chunk < len(l.chunks); at = l.next(at) {
		if !seen.Contains(clock.Dot{Node: l.id, Seq: l.chunks[at.chunk][at.i].seq}) {
			return false
		}
	}
	return true
}

// next returns the position after at. At the end, its chunk is len(l.chunks).
func (l *lane[P]) next(at spot) spot {
	if at.i+1 < len(l.chunks[at.chunk]) {
		return spot{at.chunk, at.i + 1}
	}
	return spot{at.chunk + 1, 0}
}

// find returns the position of the first entry at or after seq, and whether that entry has the number seq.
func (l *lane[P]) find(seq uint64) (spot, bool) {
	lo, hi := 0, len(l.chunks)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if c := l.chunks[mid]; c[len(c)-1].seq < seq {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == len(l.chunks) {
		return spot{lo, 0}, false
	}
	c := l.chunks[lo]
	a, b := 0, len(c)
	for a < b {
		mid := int(uint(a+b) >> 1)
		if c[mid].seq < seq {
			a = mid + 1
		} else {
			b = mid
		}
	}
	return spot{lo, a}, c[a].seq == seq
}

// insert adds an entry that does not exist yet. Most entries are added at the end.
func (l *lane[P]) insert(seq uint64, payload P) {
	var at spot
	switch last := len(l.chunks) - 1; {
	case last >= 0 && seq <= l.chunks[last][len(l.chunks[last])-1].seq:
		at, _ = l.find(seq)
	case last >= 0 && len(l.chunks[last]) < maxChunk:
		at = spot{last, len(l.chunks[last])}
	default:
		l.chunks, at = extend(l.chunks), spot{last + 1, 0}
	}
	c := extend(l.chunks[at.chunk])
	if at.i < len(c)-1 {
		copy(c[at.i+1:], c[at.i:])
	}
	c[at.i] = entry[P]{seq, payload}
	l.chunks[at.chunk] = c
	if len(c) > maxChunk {
		half := len(c) / 2
		l.chunks = slices.Insert(l.chunks, at.chunk+1, slices.Clone(c[half:]))
		clear(c[half:]) // frees the memory of the payloads
		l.chunks[at.chunk] = c[:half]
	}
}

// removeAt removes one entry, and joins chunks that have become small, so that there are never many chunks.
func (l *lane[P]) removeAt(at spot) {
	c := slices.Delete(l.chunks[at.chunk], at.i, at.i+1)
	l.chunks[at.chunk] = c
	switch next := at.chunk + 1; {
	case len(c) == 0 && len(l.chunks) == 1 && cap(c) <= smallIndex: // stays as spare capacity for the next write
		l.chunks = l.chunks[:0]
	case len(c) == 0:
		l.chunks = slices.Delete(l.chunks, at.chunk, next)
	case next < len(l.chunks) && len(c)+len(l.chunks[next]) <= maxChunk/2:
		l.chunks[at.chunk] = append(c, l.chunks[next]...)
		l.chunks = slices.Delete(l.chunks, next, next+1)
	}
}
