package clock

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/shared"
)

// DotSet is a set of events, also called a causal context (Almeida, Shoker and Baquero, "Delta State Replicated Data
// Types", 2018, §7.2). For each node it stores a contiguous part 1..n, as in a Vector, and the runs of events beyond
// it. A dot that closes a gap joins the contiguous part at once, so that a context without gaps is no larger than a
// Vector.
//
// The zero value is the empty set, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs
// exclusive access.
//
//nolint:recvcheck // read methods have a value receiver, to work on results and map elements, as with time.Time
type DotSet struct {
	nodes shared.Slice[dots] // by id, none empty
}

// dots holds the events of one node: 1..upto, and the runs beyond. Invariants: runs are sorted, no run is empty, and
// no run touches its neighbour or upto.
type dots struct {
	id   coterie.NodeID
	upto uint64
	runs []run
}

// run is the events from..to, both included.
type run struct{ from, to uint64 }

// DotSetOf returns the set of all events that v covers.
func DotSetOf(v Vector) DotSet {
	s := DotSet{nodes: shared.Make[dots](v.Len())}
	for _, e := range v.entries.Get() {
		s.nodes.Append(dots{id: e.id, upto: e.n})
	}
	return s
}

// Contains reports whether d is in the set.
func (s DotSet) Contains(d Dot) bool {
	i, found := s.find(d.Node)
	return found && s.nodes.Get()[i].contains(d.Seq)
}

// Contiguous returns the greatest n for which the set contains the events 1..n of a node.
func (s DotSet) Contiguous(id coterie.NodeID) uint64 {
	if i, found := s.find(id); found {
		return s.nodes.Get()[i].upto
	}
	return 0
}

// Max returns the greatest event of a node in the set, 0 if there is none.
func (s DotSet) Max(id coterie.NodeID) uint64 {
	if i, found := s.find(id); found {
		return s.nodes.Get()[i].last()
	}
	return 0
}

// Vector returns the contiguous part of the set.
func (s DotSet) Vector() Vector {
	v := Vector{entries: shared.Make[entry](len(s.nodes.Get()))}
	for _, d := range s.nodes.Get() {
		if d.upto > 0 {
			v.entries.Append(entry{d.id, d.upto})
		}
	}
	return v
}

// IsEmpty reports whether the set has no event.
func (s DotSet) IsEmpty() bool { return len(s.nodes.Get()) == 0 }

// IsContiguous reports whether the set has no gaps, so that it is equal to a Vector.
func (s DotSet) IsContiguous() bool {
	for _, d := range s.nodes.Get() {
		if len(d.runs) > 0 {
			return false
		}
	}
	return true
}

// Len returns the number of events in the set.
func (s DotSet) Len() (n uint64) {
	for _, d := range s.nodes.Get() {
		n += d.upto
		for _, r := range d.runs {
			n += r.to - r.from + 1
		}
	}
	return n
}

// All yields the events by node, then number. A long history has many events; Runs yields only as many items as the
// set's encoding has. The loop may change the set: it does not get removed events, and may or may not get added events.
func (s DotSet) All() iter.Seq[Dot] {
	return func(yield func(Dot) bool) {
		s.walk(true, func(d Dot, _ uint64) bool { return yield(d) })
	}
}

// Runs yields the events as runs without gaps, by node, then number. Each item is the first event of a run and the
// number of the last. The loop may change the set, as with All.
func (s DotSet) Runs() iter.Seq2[Dot, uint64] {
	return func(yield func(Dot, uint64) bool) { s.walk(false, yield) }
}

// walk yields whole runs, or each event as a run of its own. It holds no pointer into the set while yield runs.
func (s DotSet) walk(singly bool, yield func(Dot, uint64) bool) {
	for i := 0; i < len(s.nodes.Get()); {
		id, end := s.nodes.Get()[i].id, s.nodes.Get()[i].last() // with a fixed end, a loop that calls Next ends too
		found := true
		for done := uint64(0); found && done < end; {
			r, more := s.nodes.Get()[i].after(done)
			if !more {
				break
			}
			if singly {
				r.to = r.from
			}
			if !yield(Dot{id, r.from}, r.to) {
				return
			}
			done = r.to
			if nodes := s.nodes.Get(); i >= len(nodes) || nodes[i].id != id { // the loop has moved the nodes
				i, found = s.find(id)
			}
		}
		if found {
			i++
		}
	}
}

// Compare returns the order of s and o as sets: Before if s is a proper subset of o.
func (s DotSet) Compare(o DotSet) Ordering {
	a, b := s.nodes.Get(), o.nodes.Get()
	less, greater := false, false
	for len(a) > 0 && len(b) > 0 {
		switch x, y := &a[0], &b[0]; {
		case x.id == y.id:
			if len(x.runs) == 0 && len(y.runs) == 0 {
				less = less || x.upto < y.upto
				greater = greater || x.upto > y.upto
			} else {
				less = less || !x.covers(y)
				greater = greater || !y.covers(x)
			}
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

// Covers reports whether s has all events of o.
func (s DotSet) Covers(o DotSet) bool {
	a, b := s.nodes.Get(), o.nodes.Get()
	for len(b) > 0 {
		for len(a) > 0 && a[0].id != b[0].id && a[0].id < b[0].id {
			a = a[1:]
		}
		if len(a) == 0 || a[0].id != b[0].id || !a[0].covers(&b[0]) {
			return false
		}
		a, b = a[1:], b[1:]
	}
	return true
}

// Clone returns a copy that shares no memory with s.
func (s DotSet) Clone() DotSet {
	c := DotSet{nodes: s.nodes.Clone()}
	nodes := c.nodes.Get()
	for i := range nodes {
		nodes[i].runs = slices.Clone(nodes[i].runs)
	}
	return c
}

// String returns "{a:1-5,7 b:2}".
func (s DotSet) String() string {
	var b strings.Builder
	b.WriteByte('{')
	var node coterie.NodeID
	empty := true
	for first, last := range s.Runs() {
		switch {
		case !empty && first.Node == node:
			b.WriteByte(',')
		case !empty:
			b.WriteByte(' ')
		}
		if empty || first.Node != node {
			b.WriteString(string(first.Node))
			b.WriteByte(':')
		}
		node, empty = first.Node, false
		b.WriteString(strconv.FormatUint(first.Seq, 10))
		if last > first.Seq {
			b.WriteByte('-')
			b.WriteString(strconv.FormatUint(last, 10))
		}
	}
	b.WriteByte('}')
	return b.String()
}

// find returns the position of a node's events, or their place if there are none yet.
func (s DotSet) find(id coterie.NodeID) (int, bool) {
	nodes := s.nodes.Get()
	lo, hi := 0, len(nodes)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		switch e := nodes[mid].id; {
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

// last returns the greatest event.
func (d *dots) last() uint64 {
	if n := len(d.runs); n > 0 {
		return d.runs[n-1].to
	}
	return d.upto
}

// after returns the first run of the events above seq.
func (d *dots) after(seq uint64) (r run, found bool) {
	if seq < d.upto {
		return run{seq + 1, d.upto}, true
	}
	i := d.search(seq + 1)
	if i == len(d.runs) {
		return run{}, false
	}
	return run{max(seq+1, d.runs[i].from), d.runs[i].to}, true
}

// contains reports whether the node's event seq is there.
func (d *dots) contains(seq uint64) bool {
	if seq <= d.upto {
		return seq > 0
	}
	i := d.search(seq)
	return i < len(d.runs) && d.runs[i].from <= seq
}

// search returns the first run that ends at seq or after.
func (d *dots) search(seq uint64) int {
	lo, hi := 0, len(d.runs)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if d.runs[mid].to < seq {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// covers reports whether every event of o is in d. A run of o, having no gap, must lie within one run of d.
func (d *dots) covers(o *dots) bool {
	if o.upto > d.upto {
		return false
	}
	for _, r := range o.runs {
		if r.to <= d.upto {
			continue
		}
		if i := d.search(r.to); i == len(d.runs) || d.runs[i].from > r.from {
			return false
		}
	}
	return true
}
