package clock

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/shared"
)

// Vector is a vector clock, or version vector: for each node, the number of its known events. Papers: Fidge, 1988;
// Mattern, "Virtual Time and Global States of Distributed Systems", 1989; Parker et al., 1983. Event a happened
// before event b if and only if the vector of a is Before the vector of b.
//
// The textbook steps correspond to these calls:
//   - Before a local event or a send, call Tick(self), and send a Clone with the message.
//   - On receipt of a message with vector m, call Merge(m), then Tick(self).
//
// A version vector that counts writes and not receipts omits the Tick on receipt.
//
// It is a slice of entries sorted by node id, without zeros. A node without an entry has 0 events, and a count of 0 in
// the input is treated as no entry. The zero value is the vector without events, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
//
//nolint:recvcheck // read methods have a value receiver, to work on results and map elements, as with time.Time
type Vector struct {
	entries shared.Slice[entry]
}

// entry is the count of one node, never 0.
type entry struct {
	id coterie.NodeID
	n  uint64
}

// VectorOf returns the vector with the given counts. It ignores zeros.
func VectorOf(counts map[coterie.NodeID]uint64) Vector {
	v := Vector{entries: shared.Make[entry](len(counts))}
	for _, id := range slices.Sorted(maps.Keys(counts)) {
		if n := counts[id]; n > 0 {
			v.entries.Append(entry{id, n})
		}
	}
	return v
}

// Get returns the number of known events of a node, 0 for an unknown node.
func (v Vector) Get(id coterie.NodeID) uint64 {
	if i, found := v.find(id); found {
		return v.entries.Get()[i].n
	}
	return 0
}

// Len returns the number of nodes with events.
func (v Vector) Len() int { return len(v.entries.Get()) }

// All yields each node with events and their number, in the order of node ids. The loop may change and remove nodes. If it
// adds a node with a greater id, it gets that node too.
func (v Vector) All() iter.Seq2[coterie.NodeID, uint64] {
	return func(yield func(coterie.NodeID, uint64) bool) {
		for i := 0; i < v.Len(); {
			e := v.entries.Get()[i]
			if !yield(e.id, e.n) {
				return
			}
			found := i < v.Len() && v.entries.Get()[i].id == e.id
			if !found { // the loop has moved the entries
				i, found = v.find(e.id)
			}
			if found {
				i++
			}
		}
	}
}

// Compare returns the order of v and o: Before if o knows all events of v and more. It makes one pass over both and
// does not allocate.
func (v Vector) Compare(o Vector) Ordering {
	a, b := v.entries.Get(), o.entries.Get()
	less, greater := false, false
	for len(a) > 0 && len(b) > 0 {
		// Two vectors of one system mostly have the same ids, and equality is much cheaper than order.
		switch x, y := &a[0], &b[0]; {
		case x.id == y.id:
			less = less || x.n < y.n
			greater = greater || x.n > y.n
			a, b = a[1:], b[1:]
		case x.id < y.id:
			greater = true
			a = a[1:]
		default:
			less = true
			b = b[1:]
		}
		if less && greater {
			return Concurrent
		}
	}
	return ordering(less || len(b) > 0, greater || len(a) > 0)
}

// Covers reports whether v knows all events that o knows: v.Compare(o) is Equal or After.
func (v Vector) Covers(o Vector) bool {
	a, b := v.entries.Get(), o.entries.Get()
	for len(b) > 0 {
		for len(a) > 0 && a[0].id != b[0].id && a[0].id < b[0].id {
			a = a[1:]
		}
		if len(a) == 0 || a[0].id != b[0].id || a[0].n < b[0].n {
			return false
		}
		a, b = a[1:], b[1:]
	}
	return true
}

// Contains reports whether v knows the event d.
func (v Vector) Contains(d Dot) bool { return d.Seq > 0 && d.Seq <= v.Get(d.Node) }

// Clone returns a copy that shares no memory with v.
func (v Vector) Clone() Vector { return Vector{entries: v.entries.Clone()} }

// Merged returns the element-wise maximum of v and o, and leaves both unchanged.
func (v Vector) Merged(o Vector) Vector {
	m := Vector{entries: shared.Make[entry](v.Len() + extra(o.entries.Get(), v.entries.Get()))}
	m.CopyFrom(v)
	m.Merge(o)
	return m
}

// Ticked returns v with one more event of a node, and leaves v unchanged.
func (v Vector) Ticked(id coterie.NodeID) Vector {
	t := Vector{entries: shared.Make[entry](v.Len() + 1)}
	t.CopyFrom(v)
	t.Tick(id)
	return t
}

// String returns "{a:1 b:2}".
func (v Vector) String() string {
	var s strings.Builder
	s.WriteByte('{')
	for i, e := range v.entries.Get() {
		if i > 0 {
			s.WriteByte(' ')
		}
		s.WriteString(string(e.id))
		s.WriteByte(':')
		s.WriteString(strconv.FormatUint(e.n, 10))
	}
	s.WriteByte('}')
	return s.String()
}

// Tick counts one more event of a node and returns its number. It allocates only for a node without an entry. It panics
// if the count overflows uint64. Only Set can make a count that large; decoded and merged vectors cannot.
func (v *Vector) Tick(id coterie.NodeID) uint64 {
	i, found := v.find(id)
	if !found {
		v.entries.Insert(i, entry{id: id})
	}
	e := &v.entries.Get()[i]
	if e.n++; e.n == 0 {
		panic("clock: Vector.Tick overflows uint64")
	}
	return e.n
}

// Set sets the number of known events of a node; 0 removes the node.
func (v *Vector) Set(id coterie.NodeID, n uint64) {
	i, found := v.find(id)
	switch {
	case found && n == 0:
		v.entries.Resize(len(slices.Delete(v.entries.Get(), i, i+1)))
	case found:
		v.entries.Get()[i].n = n
	case n > 0:
		v.entries.Insert(i, entry{id, n})
	}
}

// Merge sets v to the element-wise maximum of v and o. It leaves o unchanged and shares no
// memory with it. It allocates only if o has nodes that v lacks and the capacity of v is too small.
func (v *Vector) Merge(o Vector) {
	a, b := v.entries.Get(), o.entries.Get()
	// The common case first: as long as the ids agree, only counts change.
	i := 0
	for i < len(a) && i < len(b) && a[i].id == b[i].id {
		a[i].n = max(a[i].n, b[i].n)
		i++
	}
	if i < len(b) {
		v.mergeUnion(i, b)
	}
}

// mergeUnion merges b from entry i on, where the ids begin to differ. It makes room at the end and merges from the
// back, so that no entry is overwritten before it is read.
func (v *Vector) mergeUnion(i int, b []entry) {
	old := len(v.entries.Get())
	grown := extra(b[i:], v.entries.Get()[i:])
	a := v.entries.Resize(old + grown)
	x, y, w := old-1, len(b)-1, len(a)-1
	for y >= i {
		switch {
		case x >= i && a[x].id == b[y].id:
			a[w] = entry{a[x].id, max(a[x].n, b[y].n)}
			x--
			y--
		case x >= i && a[x].id > b[y].id:
			a[w] = a[x]
			x--
		default:
			a[w] = b[y]
			y--
		}
		w--
	}
}

// extra returns how many ids of a are not in b.
func extra(a, b []entry) (n int) {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].id == b[0].id:
			a, b = a[1:], b[1:]
		case a[0].id < b[0].id:
			n++
			a = a[1:]
		default:
			b = b[1:]
		}
	}
	return n + len(a)
}

// CopyFrom makes v equal to o. It reuses the memory of v if that is large enough.
func (v *Vector) CopyFrom(o Vector) { copy(v.entries.Resize(o.Len()), o.entries.Get()) }

// find returns the position of the entry of id, or its place if there is none yet.
func (v Vector) find(id coterie.NodeID) (int, bool) {
	entries := v.entries.Get()
	lo, hi := 0, len(entries)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		switch e := entries[mid].id; {
		case e == id:
			return mid, true
		case e < id:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, false
}
