package crdt

import (
	"bytes"

	"github.com/coterie-go/coterie/clock"
)

// loan is one call of the Update callback, in a map outside a document.
//
// The map lends its context to the value. So the value is a whole CRDT for the user's function, which may merge, clone and
// replace it. The map watches the dots that change meanwhile. It cannot take the function's result as the delta: the whole
// value has the context of all keys, and would remove the other keys at a peer.
type loan struct {
	changed clock.DotSet
	foreign bool // the function has assigned or merged a value
	key     keyHash
	lender  core  // the kernel of the map, as it was before the call
	outer   *loan // of the map itself, in a map of maps
}

// Peers know another operation by such a value's dot, so they would never take the new operation.
const valueFromElsewhere = "crdt: the Update callback assigned or merged a value whose operation numbers are already in use; " +
	"call Clear instead of assigning the zero value, and add elements instead of copying another value"

func (k *kernel[P]) setLoan(l *loan) { k.loan = l }

func (k *kernel[P]) clonedDuring(l *loan) bool { return k.origin == l }

// checkMerge panics if the map has used a live dot of from for another operation. A dot belongs to one key forever.
func (l *loan) checkMerge(lent, from store, seen clock.DotSet) {
	l.foreign = true
	key := *from.core().copiedKey()
	otherKey := key != 0 && key != l.key
	for d := range from.core().dots() {
		inUse := lent.core().holds(d) || l.heldUnchanged(d) || (otherKey && seen.Contains(d))
		if inUse && !sameOperation(lent, from, d) {
			panic(valueFromElsewhere)
		}
	}
}

// heldUnchanged reports whether a dot is live in one of the enclosing maps, and no running function has changed it.
func (l *loan) heldUnchanged(d clock.Dot) bool {
	return l != nil && !l.changed.Contains(d) && (l.lender.holds(d) || l.outer.heldUnchanged(d))
}

// update runs the user's function on the value v of a key, and returns the dots that it has added or removed.
func (s *ormap[K, V]) update(key K, v V, change func(*V) V) clock.DotSet {
	l := &loan{key: hashKey(key), lender: &s.kernel, outer: s.loan}
	defer func() { s.settle(key, v, l.changed) }() // the map stays consistent after a panic
	if result := s.lend(v, l, change); any(result) != any(v) {
		v = s.replace(v, result, l)
	}
	if l.foreign {
		l.adoptDrafts(v, &s.seen)
	}
	return l.changed
}

// lend returns the value that the function leaves behind its pointer.
func (s *ormap[K, V]) lend(v V, l *loan, change func(*V) V) V {
	s.ownContext()
	lent := v.core()
	lent.exchange(s.seen)
	lent.setLoan(l)
	defer func() {
		lent.setLoan(nil)
		s.seen = lent.exchange(clock.DotSet{})
	}()
	change(&v)
	return v
}

// replace returns a copy of an assigned value, and adds its differences from the old value to the changed dots.
func (s *ormap[K, V]) replace(old, assigned V, l *loan) V {
	v := old.fresh()
	if !assigned.void() {
		v = assigned.Clone()
	}
	l.foreign = true
	*v.core().copiedKey() = 0
	changed := &l.changed
	for d := range v.core().dots() {
		switch {
		case !s.seen.Contains(d), sameOperation(old, v, d):
		case changed.Contains(d) && (!s.holds(d) || v.core().clonedDuring(l)): // the function has made d, or takes back its removal
		default:
			panic(valueFromElsewhere)
		}
	}
	for d := range old.core().dots() {
		if !v.core().holds(d) {
			changed.Add(d)
		}
	}
	changed.Merge(without(v.core().context(), s.seen))
	v.core().exchange(clock.DotSet{})
	return v
}

// sameOperation reports whether a live dot of b is live in a, with the same payload.
func sameOperation(a, b store, d clock.Dot) bool {
	if !a.core().holds(d) {
		return false
	}
	// An element without an encoding reaches no peer, so the errors do not matter.
	x, _ := a.appendDot(nil, d)
	y, _ := b.appendDot(nil, d)
	return bytes.Equal(x, y)
}

// settle stores the value of a key, and brings the kernel up to date with the changed dots.
func (s *ormap[K, V]) settle(key K, v V, changed clock.DotSet) {
	for d := range changed.All() {
		switch {
		case !v.core().holds(d):
			s.drop(d)
		case !s.holds(d):
			s.insert(d, key)
		}
	}
	s.seen.Merge(changed)
	s.report(changed)
	s.values[key] = v
	s.tidy(key)
}
