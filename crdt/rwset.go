package crdt

import (
	"iter"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// RWSet is a set in which a remove wins over a concurrent add (Baquero, Almeida and Shoker, "Pure Operation-Based
// Replicated Data Types", 2017, §5). An element is in the set if it was added, and if an add has seen each remove of
// it. Use it if a revocation must hold: of rights, keys or memberships.
//
// A removed element leaves one dot as a tombstone, which wins over concurrent adds that arrive later. Stable collects
// the tombstones. The set remembers a collected element a little longer. If the element is added again, this tells the
// replicas that still have the tombstone that the add came later.
//
// The zero value is an empty set, ready to use. Call Clone to copy it.
// Concurrent reads are safe, but a write needs exclusive access.
type RWSet[E comparable] struct{ s *rwset[E] }

type rwset[E comparable] struct {
	keyed[E, rwMember[E]]
	collected leftovers[E]
}

// leftovers holds the dots that Stable has removed, by element. They are dropped when every replica has all events that
// this replica had at the time of the removal.
type leftovers[E comparable] struct {
	latest, before map[E][]clock.Dot
	until          clock.Vector // the frontier must cover this before the next turn
}

// turn drops the older leftovers if the frontier has advanced far enough. The argument own is the local version.
func (l *leftovers[E]) turn(frontier, own clock.Vector) {
	if (len(l.latest) > 0 || len(l.before) > 0) && frontier.Covers(l.until) {
		l.before, l.latest, l.until = l.latest, nil, own
	}
}

func (l *leftovers[E]) add(e E, d clock.Dot) {
	if l.latest == nil {
		l.latest = make(map[E][]clock.Dot)
	}
	l.latest[e] = append(l.latest[e], d)
}

// appendTo adds the dots of an element to a context.
func (l *leftovers[E]) appendTo(seen *clock.DotSet, e E) {
	if l.latest == nil && l.before == nil {
		return
	}
	for _, of := range [][]clock.Dot{l.before[e], l.latest[e]} {
		for _, d := range of {
			seen.Add(d)
		}
	}
}

// rwMember is the payload of one add or remove.
type rwMember[E comparable] struct {
	e    E
	adds bool
}

func (s *RWSet[E]) init() *rwset[E] {
	if s.s == nil {
		s.s = &rwset[E]{}
	}
	return s.s
}

// Add adds e at replica id and returns the delta. It cancels the removes that this replica has seen, and no others.
// Only the replica itself may use its id.
func (s *RWSet[E]) Add(id coterie.NodeID, e E) (delta RWSet[E]) {
	return s.put(id, rwMember[E]{normal(e), true})
}

// Remove removes e at replica id and returns the delta. It also wins over adds that this replica has not seen. So
// removing a missing element has an effect too.
func (s *RWSet[E]) Remove(id coterie.NodeID, e E) (delta RWSet[E]) {
	return s.put(id, rwMember[E]{normal(e), false})
}

func (s *RWSet[E]) put(id coterie.NodeID, p rwMember[E]) (delta RWSet[E]) {
	set, d := s.init(), delta.init()
	dot := set.put(id, p.e, p, &d.kernel.seen)
	set.collected.appendTo(&d.kernel.seen, p.e)
	reportDots(set.kernel.base(), d.kernel.seen)
	d.kernel.setSingle(dot, p, &singleton[rwMember[E]]{})
	d.small = 1
	return delta
}

// Stable collects the tombstones of removes that frontier covers, and returns the number of collected elements.
// Stability computes the frontier.
func (s RWSet[E]) Stable(frontier clock.Vector) int { return collectStable(s, frontier) }

func (s *rwset[E]) collect(at stable, gone func(clock.Dot)) (forgotten int) {
	s.collected.turn(at.frontier, at.own)
	var over []E
	for r, p := range s.kernel.all {
		if !p.adds && at.frontier.Contains(s.kernel.dot(r)) {
			over = append(over, p.e)
		}
	}
	var room [4]ref
	for _, e := range over {
		refs := s.refs(room[:0], e)
		drop := s.superfluous(refs, at.frontier)
		for _, r := range drop {
			d := s.kernel.dot(r)
			gone(d)
			p, _ := s.kernel.get(r)
			s.removed(r, p)
			s.kernel.remove(r)
			s.collected.add(e, d)
		}
		if len(drop) > 0 {
			forgotten++
		}
	}
	return forgotten
}

// superfluous returns the dots of an element that can be dropped, if one of its dots is a stable remove. These are the
// stable removes and the adds that lose to them. A later remove stays, because it must still win over other adds.
//
// An add that is not stable may have happened after the remove, at a replica that had already collected the remove.
// Only a merge of that replica's state shows this, and the add becomes stable only after such a merge. Until then all
// dots stay.
func (s *rwset[E]) superfluous(refs []ref, frontier clock.Vector) (drop []ref) {
	for _, r := range refs {
		p, _ := s.kernel.get(r)
		switch {
		case frontier.Contains(s.kernel.dot(r)):
			drop = append(drop, r)
		case p.adds:
			return nil
		}
	}
	return drop
}

// Merge merges another replica's state or delta into s. It leaves o unchanged and shares no memory with it.
func (s *RWSet[E]) Merge(o RWSet[E]) {
	if o.s != nil && o.s != s.s {
		set := s.init()
		beforeMerge(set.kernel.base(), set, o.s, o.s.kernel.copyOf)
		set.join(&o.s.keyed)
	}
}

// Contains reports whether e is in the set.
func (s RWSet[E]) Contains(e E) bool {
	if s.s == nil {
		return false
	}
	var room [4]ref
	refs := s.s.refs(room[:0], normal(e))
	for _, r := range refs {
		if p, _ := s.s.kernel.get(r); !p.adds {
			return false
		}
	}
	return len(refs) > 0
}

// Len returns the number of elements. It takes O(n).
func (s RWSet[E]) Len() (n int) {
	for range s.All() {
		n++
	}
	return n
}

// All yields the elements in no particular order. The loop may change the set, as with a Go map.
func (s RWSet[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		if s.s == nil {
			return
		}
		for e := range s.s.allKeys {
			if s.Contains(e) && !yield(e) {
				return
			}
		}
	}
}

// Clone returns a copy that shares no memory with s.
func (s RWSet[E]) Clone() (c RWSet[E]) {
	if s.s != nil {
		c = s.wrap(s.s.clone())
	}
	return c
}

// Context returns a copy of the events that the set has seen.
func (s RWSet[E]) Context() clock.DotSet {
	if s.s == nil {
		return clock.DotSet{}
	}
	return s.s.kernel.seen.Clone()
}

// AppendBinary appends the encoding of s. Equal states have equal encodings. It returns an error if an element cannot
// be encoded.
func (s RWSet[E]) AppendBinary(b []byte) ([]byte, error) { return s.appendKind(b, kindRWSet) }

// MarshalBinary returns the encoding of s.
func (s RWSet[E]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary sets s from an encoding. It returns an error for malformed bytes and leaves s unchanged. For a newer
// format it returns a *coterie.FormatError.
func (s *RWSet[E]) UnmarshalBinary(b []byte) error { return s.unmarshalKind(b, kindRWSet) }

func (s RWSet[E]) appendKind(b []byte, kind kind) ([]byte, error) {
	set := s.init()
	return appendKernel(b, kind, &set.kernel, set.appendMember)
}

func (s *RWSet[E]) unmarshalKind(b []byte, kind kind) error {
	k, err := readKernel(b, kind, readRWMember[E])
	if err != nil {
		return err
	}
	s.s = &rwset[E]{}
	s.s.setKernel(k)
	return nil
}

// MarshalJSON returns the elements as an array, for display: it omits the data that a merge needs.
func (s RWSet[E]) MarshalJSON() ([]byte, error) { return jsonArray(s.All()) }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (s *RWSet[E]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }

func (s *rwset[E]) clone() store {
	c := &rwset[E]{}
	c.setKernel(s.kernel.clone())
	return c
}

func (s *rwset[E]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, p, _ := s.kernel.at(d)
	return s.appendMember(b, d, p)
}

func (s *rwset[E]) takeDot(d clock.Dot, b []byte) error {
	p, f, err := readRWMember[E](b)
	if err == nil {
		s.take(d, p, f)
	}
	return err
}

func (s *rwset[E]) appendMember(b []byte, d clock.Dot, p rwMember[E]) ([]byte, error) {
	if f := s.kernel.forms.get(d); f != ownForm {
		return f.append(b), nil
	}
	return appendKey(wire.AppendBool(b, p.adds), p.e, ownForm)
}

func readRWMember[E comparable](b []byte) (p rwMember[E], f form, err error) {
	r := wire.NewReader(b)
	p.adds = r.Bool()
	if err = r.Err(); err == nil {
		p.e, f, err = receive[E](r.Rest())
	}
	if f != ownForm {
		f = formOf(b) // the whole payload
	}
	return p, f, err
}
