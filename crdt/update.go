package crdt

import (
	"bytes"

	"github.com/coterie-go/coterie/clock"
)

// This file has ORMap.Update outside a document. It has four steps:
//
//  1. lend gives the map's context to the value, and runs the user's function.
//  2. replace takes over a value that the function has assigned.
//  3. adoptDrafts renumbers the changes of a copy from Get; see copies.go.
//  4. settle stores the value, and brings the map's kernel up to date.
//
// Steps 3 and 4 also run after a panic.
//
// Invariants:
//
//   - A dot names one operation under one key, forever. Peers ignore a dot that they have seen, so a second use of a dot
//     would split the replicas. checkMerge and replace panic before they take such a dot.
//   - A stored value has an empty context and no loan. Only during step 1 does it have the context of the whole map, so that
//     its new dots are unique among all keys.
//   - Until step 4 the live dots of the map's kernel are those from before the call. The checks rely on that. The map's
//     context may already have the new dots, because it shares its memory with the lent context.
//   - loan.changed has each dot that the call has made live, has removed, or has added to the context. It is the context of the
//     delta. A missing dot would not reach the peers, and a live dot of another key would be dropped by settle.
//   - After step 4 the invariant of ormap holds again. In a map of maps, settle reports the dots to the outer loan.

// callback runs the user's function on a value. It returns the value that the function leaves behind its pointer, or nil for a
// zero value.
type callback func(store) store

// loan is one call of the Update callback, in a map outside a document.
//
// The map lends its context to the value. So the value is a whole CRDT for the user's function, which may merge, clone and
// replace it. The map watches the dots that change meanwhile. It cannot take the function's result as the delta: the whole
// value has the context of all keys, and would remove the other keys at a peer.
type loan struct {
	changed clock.DotSet // the dots of the delta
	foreign bool         // the function has assigned or merged a value
	key     keyHash      // the key of the lent value
	lender  core         // the kernel of the map, as it was before the call
	outer   *loan        // the loan of the map itself, in a map of maps
}

// Peers know another operation by such a value's dot, so they would never take the new operation.
const valueFromElsewhere = "crdt: the Update callback assigned or merged a value whose operation numbers are already in use; " +
	"call Clear instead of assigning the zero value, and add elements instead of copying another value"

// checkMerge panics if the map has used a live dot of from for another operation. A dot belongs to one key forever.
func (l *loan) checkMerge(lent, from store, seen clock.DotSet) {
	l.foreign = true
	key := baseOf(from).copyOf
	otherKey := key != 0 && key != l.key
	for d := range from.core().dots {
		isLive := lent.core().holds(d) || l.heldUnchanged(d)
		// Suppose that a key was removed, and a copy of its value is merged under a new key. The context has its dots, so
		// the merge would drop all elements silently.
		wasLiveElsewhere := otherKey && seen.Contains(d)
		if (isLive || wasLiveElsewhere) && !sameOperation(lent, from, d) {
			panic(valueFromElsewhere)
		}
	}
}

// heldUnchanged reports whether a dot is live in one of the enclosing maps, and no running function has changed it.
func (l *loan) heldUnchanged(d clock.Dot) bool {
	return l != nil && !l.changed.Contains(d) && (l.lender.holds(d) || l.outer.heldUnchanged(d))
}

// update runs the user's function on the value v of a key, and returns the dots that it has added or removed.
func (s *ormap[K]) update(key K, v store, change callback) (changed clock.DotSet) {
	l := &loan{key: hashKey(key), lender: &s.kernel, outer: s.kernel.loan}
	defer func() { s.settle(key, v, l.changed) }() // the map stays consistent after a panic
	defer func() {
		if l.foreign {
			l.adoptDrafts(v, &s.kernel.seen)
		}
		changed = l.changed
	}()
	s.kernel.ownContext()
	if result := l.lend(v, change); result != v {
		v = l.replace(v, result, s.zero)
	}
	return changed // the deferred call sets it
}

// lend calls change while v has the context of the map.
func (l *loan) lend(v store, change callback) store {
	lender, lent := l.lender.base(), baseOf(v)
	lent.seen = lender.seen
	lent.loan = l
	defer func() {
		lender.seen = lent.seen
		lent.seen = clock.DotSet{}
		lent.loan = nil
	}()
	return change(v)
}

// replace returns a copy of an assigned value, and adds its differences from the old value to the changed dots.
func (l *loan) replace(old, assigned store, zero shell) store {
	v := zero.fresh()
	if assigned != nil {
		v = assigned.clone()
	}
	seen := l.lender.base().seen
	l.foreign = true
	baseOf(v).copyOf = 0
	for d := range v.core().dots {
		if seen.Contains(d) && !l.mayAssign(d, old, v) {
			panic(valueFromElsewhere)
		}
	}
	for d := range old.core().dots {
		if !v.core().holds(d) {
			l.changed.Add(d)
		}
	}
	l.changed.Merge(without(v.core().context(), seen))
	baseOf(v).seen = clock.DotSet{}
	return v
}

// mayAssign reports whether an assigned value may hold a dot that is in the map's context.
//
// Suppose that a:1 added "milk", and the function assigns the zero value and adds "tea". That add is a:1 again. The peers
// would keep the milk, and never get the tea.
func (l *loan) mayAssign(d clock.Dot, old, assigned store) bool {
	switch {
	case sameOperation(old, assigned, d):
		return true
	case !l.changed.Contains(d): // the dot belongs to another operation, or an earlier call has removed it
		return false
	case !l.lender.holds(d): // this call has made the dot, so no peer knows it
		return true
	default: // this call has removed the dot; only a clone of the lent value surely has the same operation
		return baseOf(assigned).origin == l
	}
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
func (s *ormap[K]) settle(key K, v store, changed clock.DotSet) {
	for d := range changed.All() {
		switch {
		case !v.core().holds(d):
			s.kernel.drop(d)
		case !s.kernel.holds(d):
			s.kernel.insert(d, key)
		}
	}
	s.kernel.seen.Merge(changed)
	reportDots(s.kernel.base(), changed)
	s.values[key] = v
	s.tidy(key)
}

// adoptAll fills the delta of the changed dots of a map.
func adoptAll(delta, whole store, changed clock.DotSet) {
	baseOf(delta).seen = changed
	for d := range changed.All() {
		delta.adopt(d, whole)
	}
}
