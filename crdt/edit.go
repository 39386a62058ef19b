package crdt

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// edit is a change in progress of a record, or of a map in a document. The values below take their new dots from the one
// context of the document, and report each dot that they add or remove. The delta follows from these dots. A comparison
// with a copy would need no reports, but its cost would grow with the document.
type edit struct {
	seen    *clock.DotSet // the context of the outermost value
	touched []clock.Dot   // a live dot occurs once
	room    [8]clock.Dot  // the first memory of touched
	newest  clock.Dot     // the latest dot that a replica has made in this edit; zero if the edit has only removed dots
}

// next returns a new dot of replica id.
func (e *edit) next(id coterie.NodeID) clock.Dot {
	e.newest = e.seen.Next(id)
	e.touched = append(e.touched, e.newest)
	return e.newest
}

func (e *edit) touch(dots clock.DotSet) {
	for d := range dots.All() {
		e.touched = append(e.touched, d)
	}
}

// attach makes the kernel report to e, or to no edit if e is nil.
func (k *kernel[P]) attach(e *edit) { k.edit, k.seen = e, clock.DotSet{} }

// begin returns the edit of the enclosing value, or a new edit. The reports from the index start on concern this kernel.
func (k *kernel[P]) begin() (e *edit, start int) {
	if e = k.edit; e == nil {
		e = &edit{seen: &k.seen}
		e.touched = e.room[:0]
	}
	return e, len(e.touched)
}

// finish brings the kernel of a map or record up to date after an edit. The function owner returns the key or the field
// that holds a dot. Callers defer finish, so that a document stays consistent when the user's function panics.
func (k *kernel[P]) finish(touched []clock.Dot, owner func(clock.Dot) (P, bool)) {
	for _, d := range touched {
		if p, live := owner(d); live {
			k.insert(d, p)
		} else {
			k.drop(d)
		}
	}
}

// deltaOf returns the delta of v, whose kernel is k. Only the outermost value of an edit has a delta.
func deltaOf[V Causal[V], P any](v V, k *kernel[P], e *edit) (delta V) {
	if k.edit != nil {
		return delta
	}
	slices.SortFunc(e.touched, clock.Dot.Compare) // a context grows fastest at its end
	var seen clock.DotSet
	delta = v.fresh()
	for _, d := range e.touched {
		if seen.Add(d) {
			delta.adopt(d, v)
		}
	}
	delta.core().exchange(seen)
	return delta
}

// editing is true while a map or record runs the user's function.
type editing bool

func (e editing) reject() {
	if e {
		panic("crdt: a map or record was changed from inside its own Update or Edit")
	}
}

// gather is Update for a map in a document.
func (s *ormap[K, V]) gather(key K, v V, change func(*V) V) *edit {
	s.editing.reject()
	s.editing = true
	e, start := s.begin()
	v.core().attach(e)
	defer func() {
		if r, ok := any(v).(interface{ state() *record }); ok && len(e.touched) > start {
			r.state().markPresent()
		}
		s.editing = false
		v.core().attach(nil)
		s.finish(e.touched[start:], func(d clock.Dot) (K, bool) { return key, v.core().holds(d) })
		s.values[key] = v
		s.tidy(key)
	}()
	lent := v
	if change(&lent); any(lent) != any(v) {
		panic("crdt: the Update callback replaced the value; call its methods instead, such as Clear to empty it")
	}
	return e
}
