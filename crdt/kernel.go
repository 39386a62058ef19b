package crdt

import (
	"cmp"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// kernel is the causal core of every type whose operations are named by dots. It has the set of seen dots (the causal
// context) and the live dots, which no later operation has superseded. Each live dot has a payload. It is the DotFun of
// Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), §7.2. Each type adds at most its own index.
//
// The live dots of a replica are sorted by number. So the few dots of a delta are found by a search, and two full
// states are compared in one pass. This keeps the cost of a merge in proportion to the smaller side.
//
// Invariant: every live dot is in the context. The context of a nested value is the context of the outermost value.
type kernel[P any] struct {
	kernelBase
	live []lane[P] // a lane's place is the small handle of its replica
}

// kernelBase is the part of a kernel that does not depend on the type of the payloads.
type kernelBase struct {
	seen    clock.DotSet
	handles map[coterie.NodeID]uint32 // the handle of each replica; nil while there are no more than fewLanes
	edit    *edit                     // the change in progress of the enclosing map or record, if it gathers the delta
	loan    *loan                     // set while the value is lent to the function of ORMap.Update
	origin  *loan                     // in a clone of a lent value: that loan
	copyOf  keyHash                   // in a copy from ORMap.Get: its key
	forms   dotForms                  // the received bytes of the payloads that this program would encode differently
}

func (k *kernel[P]) base() *kernelBase { return &k.kernelBase }

// fewLanes is the number of replicas up to which a scan is faster than a map. Comparing an id with itself costs almost
// nothing.
const fewLanes = 16

// ref names a live dot by the handle of its replica.
type ref struct {
	lane uint32
	seq  uint64
}

// singleton is the memory of a kernel with one live dot. Most deltas have one live dot, and need only one allocation
// this way.
type singleton[P any] struct {
	room    room[P]
	entries [1]entry[P]
}

// setSingle makes k the kernel of one live dot and no other.
func (k *kernel[P]) setSingle(d clock.Dot, payload P, mem *singleton[P]) {
	mem.entries[0] = entry[P]{d.Seq, payload}
	mem.room.chunks[0] = mem.entries[:]
	mem.room.lanes[0] = lane[P]{d.Node, mem.room.chunks[:]}
	k.live = mem.room.lanes[:]
	k.seen.Add(d)
}

// laneOf returns the handle of a replica, and assigns one at the first use. A small kernel reuses an empty lane, so
// that a register does not grow with each replica that has ever written it.
func (k *kernel[P]) laneOf(id coterie.NodeID) uint32 {
	if i := k.findLane(id); i >= 0 {
		return uint32(i)
	}
	if k.handles == nil {
		for i := range k.live {
			if len(k.live[i].chunks) == 0 { // no ref names an empty lane
				k.live[i].id = id
				return uint32(i)
			}
		}
	}
	l := uint32(len(k.live))
	k.live = extend(k.live)
	k.live[l].id = id
	switch {
	case l == fewLanes:
		k.handles = make(map[coterie.NodeID]uint32, 2*fewLanes)
		for i := range k.live {
			k.handles[k.live[i].id] = uint32(i)
		}
	case l > fewLanes:
		k.handles[id] = l
	}
	return l
}

// findLane returns the handle of a replica, or -1 if it has none.
func (k *kernel[P]) findLane(id coterie.NodeID) int {
	if k.handles != nil {
		if l, found := k.handles[id]; found {
			return int(l)
		}
		return -1
	}
	for i := range k.live {
		if k.live[i].id == id {
			return i
		}
	}
	return -1
}

// appendSeqs appends the numbers of the live dots that follow a dot of the same replica, in order.
func (k *kernel[P]) appendSeqs(seqs []uint64, after clock.Dot) []uint64 {
	if i := k.findLane(after.Node); i >= 0 {
		l := &k.live[i]
		for at, _ := l.find(after.Seq + 1); at.chunk < len(l.chunks); at = l.next(at) {
			seqs = append(seqs, l.chunks[at.chunk][at.i].seq)
		}
	}
	return seqs
}

// dot returns the dot of r.
func (k *kernel[P]) dot(r ref) clock.Dot { return clock.Dot{Node: k.live[r.lane].id, Seq: r.seq} }

// add creates a new event of replica id and makes it live with a payload.
func (k *kernel[P]) add(id coterie.NodeID, payload P) (d clock.Dot, r ref) {
	if k.edit == nil {
		k.ownContext()
		d = k.seen.Next(id)
	} else {
		d = k.edit.next(id)
	}
	return d, k.insert(d, payload)
}

// insert makes d live; the caller adds it to the context.
func (k *kernel[P]) insert(d clock.Dot, payload P) ref {
	l := k.laneOf(d.Node)
	k.live[l].insert(d.Seq, payload)
	if k.loan != nil {
		k.loan.changed.Add(d)
	}
	return ref{l, d.Seq}
}

// remove removes a dot from the live dots; the dot stays in the context.
func (k *kernel[P]) remove(r ref) {
	l := &k.live[r.lane]
	if at, found := l.find(r.seq); found {
		l.removeAt(at)
	}
	if k.edit != nil {
		k.edit.touched = append(k.edit.touched, k.dot(r))
	}
	if k.loan != nil {
		k.loan.changed.Add(k.dot(r))
	}
	if k.forms != nil {
		delete(k.forms, k.dot(r))
	}
}

// reportDots adds dots that need not be live to the delta of the enclosing map or record.
func reportDots(k *kernelBase, dots clock.DotSet) {
	if k.edit != nil {
		k.edit.touch(dots)
	}
	if k.loan != nil {
		k.loan.changed.Merge(dots)
	}
}

// context returns the seen dots with all live dots. A copy from ORMap.Get has live dots outside its context.
func (k *kernel[P]) context() clock.DotSet {
	for i := range k.live {
		if !k.live[i].within(k.seen) {
			return withDots(k.seen, k)
		}
	}
	return k.seen
}

// withDots returns a copy of seen with the live dots of k.
func withDots(seen clock.DotSet, k core) clock.DotSet {
	seen = seen.Clone()
	for d := range k.dots {
		seen.Add(d)
	}
	return seen
}

// drop is remove for a dot that may not be live.
func (k *kernel[P]) drop(d clock.Dot) {
	if r, _, found := k.at(d); found {
		k.remove(r)
	}
}

// dots yields the live dots, each replica's in order. The kernel must not change during the iteration.
func (k *kernel[P]) dots(yield func(clock.Dot) bool) {
	k.all(func(r ref, _ P) bool { return yield(k.dot(r)) })
}

// at returns the reference and the payload of a live dot.
func (k *kernel[P]) at(d clock.Dot) (r ref, payload P, found bool) {
	l := k.findLane(d.Node)
	if l < 0 {
		return r, payload, false
	}
	r = ref{uint32(l), d.Seq}
	payload, found = k.get(r)
	return r, payload, found
}

func (k *kernel[P]) holds(d clock.Dot) bool {
	_, _, found := k.at(d)
	return found
}

// get returns the payload of a live dot.
func (k *kernel[P]) get(r ref) (payload P, found bool) {
	l := &k.live[r.lane]
	at, found := l.find(r.seq)
	if found {
		payload = l.chunks[at.chunk][at.i].payload
	}
	return payload, found
}

// all yields the live dots, each replica's in order. The kernel must not change during the iteration.
func (k *kernel[P]) all(yield func(ref, P) bool) {
	for l := range k.live {
		for _, chunk := range k.live[l].chunks {
			for i := range chunk {
				if !yield(ref{uint32(l), chunk[i].seq}, chunk[i].payload) {
					return
				}
			}
		}
	}
}

// empty reports whether no dot is live.
func (k *kernel[P]) empty() bool {
	for l := range k.live {
		if len(k.live[l].chunks) > 0 {
			return false
		}
	}
	return true
}

// count returns the number of live dots.
func (k *kernel[P]) count() (n int) {
	for l := range k.live {
		for _, chunk := range k.live[l].chunks {
			n += len(chunk)
		}
	}
	return n
}

// merge merges o into k; each may be a state or a delta (§7.2, join of causal CRDTs). A dot that is live on one side
// stays live in two cases: it is live on the other side too, or the other side does not know it. Otherwise the other
// side has removed it, and it is removed. It calls added after a dot becomes live, and removed before a dot is removed.
// Both may be nil.
func (k *kernel[P]) merge(o *kernel[P], added, removed func(ref, P)) {
	if k.edit != nil { // a dot of o may name another operation here, or belong to another field
		panic("crdt: Merge into a part of a document; merge into the whole document")
	}
	if k.loan != nil {
		k.loan.changed.Merge(without(o.context(), k.seen))
	}
	k.mergeRemovals(o, removed)
	for l := range o.live {
		from := &o.live[l]
		to := -1
		for _, chunk := range from.chunks {
			for i := range chunk {
				e := &chunk[i]
				d := clock.Dot{Node: from.id, Seq: e.seq}
				if k.seen.Contains(d) {
					continue
				}
				if to < 0 {
					to = int(k.laneOf(from.id))
				}
				k.live[to].insert(e.seq, e.payload)
				k.forms.set(d, o.forms.get(d))
				if added != nil {
					added(ref{uint32(to), e.seq}, e.payload)
				}
			}
		}
	}
	k.seen.Merge(o.seen)
}

// without returns the dots of a that b lacks.
func without(a, b clock.DotSet) clock.DotSet {
	a = a.Clone()
	a.Subtract(b)
	return a
}

// mergeRemovals removes the dots that are live here, and that o has seen but no longer has as live.
func (k *kernel[P]) mergeRemovals(o *kernel[P], removed func(ref, P)) {
	gone := make([]uint64, 0, 8)
	var none lane[P]
	node, mine, theirs := coterie.NodeID(""), -1, &none
	first := true
	for d, last := range o.seen.Runs() {
		if first || d.Node != node {
			first, node = false, d.Node
			mine, theirs = k.findLane(node), &none
			if i := o.findLane(node); i >= 0 {
				theirs = &o.live[i]
			}
		}
		if mine < 0 {
			continue
		}
		gone = k.live[mine].missing(theirs, d.Seq, last, gone[:0])
		for _, seq := range gone {
			r := ref{uint32(mine), seq}
			if removed != nil {
				payload, _ := k.get(r)
				removed(r, payload)
			}
			k.remove(r)
		}
	}
}

// clone returns a copy that shares only the memory inside the payloads.
func (k *kernel[P]) clone() kernel[P] {
	c := kernel[P]{cloneBase(&k.kernelBase), slices.Clone(k.live)}
	for l := range c.live {
		c.live[l].chunks = slices.Clone(c.live[l].chunks)
		for i, chunk := range c.live[l].chunks {
			c.live[l].chunks[i] = slices.Clone(chunk)
		}
	}
	return c
}

func cloneBase(k *kernelBase) kernelBase {
	return kernelBase{
		seen: k.seen.Clone(), handles: maps.Clone(k.handles), forms: maps.Clone(k.forms),
		origin: cmp.Or(k.loan, k.origin), copyOf: k.copyOf,
	}
}
