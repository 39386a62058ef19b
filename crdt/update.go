package crdt

import (
	"bytes"

	"github.com/coterie-go/coterie/clock"
)

// A map outside a document lends its context to the value that Update changes. So the value is a whole CRDT for the user's
// function, which may merge, clone and replace it. The map watches the dots that change meanwhile. It cannot take the
// function's result as the delta: the whole value has the context of all keys, and would remove the other keys at a peer.

func (k *kernel[P]) watch(changed *clock.DotSet) { k.watched = changed }

func (k *kernel[P]) clonedDuring(update *clock.DotSet) bool { return k.origin == update }

// update runs the user's function on the value v of a key, and returns the dots that it has added or removed.
func (s *ormap[K, V]) update(key K, v V, change func(*V) V) (changed clock.DotSet) {
	defer func() { s.settle(key, v, changed) }() // the map stays consistent after a panic
	if result := s.lend(v, &changed, change); any(result) != any(v) {
		v = s.replace(v, result, &changed)
	}
	return changed
}

// lend returns the value that the function leaves behind its pointer.
func (s *ormap[K, V]) lend(v V, changed *clock.DotSet, change func(*V) V) V {
	s.ownContext()
	lent := v.core()
	lent.exchange(s.seen)
	lent.watch(changed)
	defer func() {
		lent.watch(nil)
		s.seen = lent.exchange(clock.DotSet{})
	}()
	change(&v)
	return v
}

// replace returns a copy of an assigned value, and adds its differences from the old value to changed.
func (s *ormap[K, V]) replace(old, assigned V, changed *clock.DotSet) V {
	v := old.fresh()
	if !assigned.void() {
		v = assigned.Clone()
	}
	for d := range v.core().dots() {
		switch {
		case !s.seen.Contains(d), sameOperation(old, v, d):
		case changed.Contains(d) && (!s.holds(d) || v.core().clonedDuring(changed)): // the function has made d, or takes back its removal
		default: // peers know another operation by this dot, so they would never take this one
			panic("crdt: the function of Update has assigned a value from elsewhere; clear the value and add the elements instead")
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
