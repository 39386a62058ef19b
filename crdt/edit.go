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

// attach makes a value report to e, or to no edit if e is nil.
func attach(v store, e *edit) {
	k := baseOf(v)
	k.edit = e
	k.seen = clock.DotSet{}
}

// begin returns the edit of the enclosing value, or a new edit. The reports from the index start on concern this kernel.
func begin(k *kernelBase) (e *edit, start int) {
	if e = k.edit; e == nil {
		e = &edit{seen: &k.seen}
		e.touched = e.room[:0]
	}
	return e, len(e.touched)
}

// finish brings the kernel of a map or record up to date after an edit. The function owner returns the key or the field
// that holds a dot. Callers defer finish, so that a document stays consistent when the user's function panics.
func finish[P any](k *kernel[P], touched []clock.Dot, owner func(clock.Dot) (P, bool)) {
	for _, d := range touched {
		if p, live := owner(d); live {
			k.insert(d, p)
		} else {
			k.drop(d)
		}
	}
}

// deltaOf returns the delta of v, the outermost value of an edit. The values inside it have no delta.
func deltaOf(v shell, e *edit) store {
	slices.SortFunc(e.touched, clock.Dot.Compare) // a context grows fastest at its end
	var seen clock.DotSet
	delta, whole := v.fresh(), v.unwrap()
	for _, d := range e.touched {
		if seen.Add(d) {
			delta.adopt(d, whole)
		}
	}
	baseOf(delta).seen = seen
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
func (s *ormap[K]) gather(key K, v store, change callback) *edit {
	s.editing.reject()
	s.editing = true
	e, start := begin(s.kernel.base())
	attach(v, e)
	defer func() {
		if r, ok := v.(interface{ markPresent() }); ok && len(e.touched) > start {
			r.markPresent()
		}
		s.editing = false
		attach(v, nil)
		finish(&s.kernel, e.touched[start:], func(d clock.Dot) (K, bool) { return key, v.core().holds(d) })
		s.values[key] = v
		s.tidy(key)
	}()
	if change(v) != v {
		panic("crdt: the Update callback replaced the value; call its methods instead, such as Clear to empty it")
	}
	return e
}
