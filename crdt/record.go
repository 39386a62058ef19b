package crdt

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// Record is a struct T whose fields are CRDTs of different types. Each field merges by the rules of its own type. A field
// is any [Causal], also an [ORMap] or another Record. Nested records and maps make a document.
//
// The tag `crdt:"name"` gives a field its name in encodings; the default is its name in Go. If T is not valid, the first
// use panics with the text of [CheckRecord].
//
// In an ORMap, replicas that create the same key concurrently get one record with all their edits. A removed record
// keeps the edits that the removing replica had not seen; see [CausalCounter] for counters. The first edit that adds
// data creates the key. The key then stays until Remove, even if all fields become empty. A record that has survived a
// concurrent Remove stays only while it has data, until another edit adds data.
//
// Versions of a program may add, drop and reorder fields. A replica stores, forwards and removes the fields that its struct
// lacks. A name must keep its type forever, including the types of keys and elements: see [ErrFieldType]. Only the
// struct in an [MVRegister] may gain fields. A map of records cannot read the encoding of a map of maps: copy such data
// with Edit, at one replica.
//
// The zero value has empty fields, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs
// exclusive access.
type Record[T any] struct{ s *record }

// record stores each live dot twice, as ormap does: in its field, and in the kernel with the index of that field. The
// kernel's forms are labels. It is not generic, so a program compiles it once for all its records.
type record struct {
	kernel[int]
	schema  *schema
	values  []store // by the index in schema.fields; nil for a field that never had a dot
	marks   int32   // the number of live marks of presence
	editing editing
}

// Edit returns [Record.Edit] as a function for [ORMap.Update].
func Edit[T any](change func(fields *T)) func(*Record[T]) Record[T] {
	return func(r *Record[T]) Record[T] { return r.Edit(change) }
}

// Edit calls change and returns one delta with all its changes of the fields. The function must not keep a field. It may
// read the document's values, with the limits of [ORMap.Update]: it must not clone or encode the document. The cost grows
// with the changes and the number of fields.
//
// Only the outermost Edit or Update returns the delta. Ignore the results of all calls inside it: they may be empty.
//
// Edit panics if the function assigns to a field, or merges another value into a field. To empty a field, call a method
// such as [ORSet.Clear]. After any panic the earlier changes stay, as if their delta was lost.
func (r *Record[T]) Edit(change func(fields *T)) (delta Record[T]) {
	r.s = r.state()
	var fields T
	e := r.s.gather(&fields, func() { change(&fields) })
	if r.s.edit != nil {
		return delta
	}
	return r.wrap(deltaOf(*r, e))
}

// gather puts the values into the struct behind a pointer, and calls change.
func (s *record) gather(pointer any, change func()) *edit {
	fields := reflect.ValueOf(pointer).Elem()
	s.editing.reject()
	s.editing = true
	e, start := begin(s.base())
	lent := make([]store, 0, 16) // on the stack for most records
	for i := range fields.NumField() {
		lent = append(lent, s.peek(i))
		attach(lent[i], e)
		fields.Field(i).Set(reflect.ValueOf(s.schema.fields[i].typed(lent[i])))
	}
	defer func() {
		s.editing = false
		fields.SetZero() // a kept pointer must not reach the record
		for _, v := range lent {
			attach(v, nil)
		}
		finish(&s.kernel, e.touched[start:], func(d clock.Dot) (int, bool) {
			for i, v := range lent {
				if v.core().holds(d) {
					s.values[i] = v
					return i, true
				}
			}
			return 0, false
		})
	}()
	change()
	for i, v := range lent {
		if fields.Field(i).Interface().(shell).unwrap() != v {
			panic(fmt.Sprintf("crdt: the Edit callback replaced field %q; call its methods instead, such as Clear to empty it", s.schema.fields[i].name))
		}
	}
	return e
}

// Value returns a copy of the fields. Changes of the copy do not affect the record.
func (r Record[T]) Value() T {
	return r.Clone().fields(standalone)
}

// View calls read with the fields and copies nothing, which suits a record with a large map. The function must not change
// or keep a field.
func (r Record[T]) View(read func(fields T)) { read(r.fields(func(v store) store { return v })) }

func (r Record[T]) fields(prepare func(store) store) (fields T) {
	r.state().fill(&fields, prepare)
	return fields
}

// fill puts the values into the struct behind a pointer.
func (s *record) fill(pointer any, prepare func(store) store) {
	to := reflect.ValueOf(pointer).Elem()
	for i, v := range s.values[:to.NumField()] {
		if v != nil {
			to.Field(i).Set(reflect.ValueOf(s.schema.fields[i].typed(prepare(v))))
		}
	}
}

// Merge merges another replica's state or delta into r. It shares no memory with o, except memory inside the elements.
func (r *Record[T]) Merge(o Record[T]) {
	if o.s == nil || o.s == r.s {
		return
	}
	r.s = r.state()
	r.s.join(o.s)
}

func (s *record) join(o *record) {
	s.editing.reject()
	s.merge(&o.kernel,
		func(at ref, i int) { s.adoptIn(i, s.dot(at), o) },
		func(at ref, i int) { s.discardIn(i, s.dot(at)) })
}

// adoptIn adds a dot of another record to field i. It leaves the kernel as it is.
func (s *record) adoptIn(i int, d clock.Dot, from *record) {
	if i == markIndex {
		s.marks++
		return
	}
	s.value(i).adopt(d, from.values[i])
}

// discardIn removes a dot from field i. It leaves the kernel as it is.
func (s *record) discardIn(i int, d clock.Dot) {
	if i == markIndex {
		s.marks--
		return
	}
	s.values[i].discard(d)
}

// Stable collects the tombstones of the fields, as [RWSet.Stable] does, and returns their number. Tombstones in a field
// that T lacks are removed by the next state or Diff of a replica that has collected them.
func (r Record[T]) Stable(frontier clock.Vector) int { return collectStable(r, frontier) }

// Clone returns a copy that shares no memory with r, except memory inside the elements.
func (r Record[T]) Clone() (c Record[T]) {
	if r.s == nil {
		return c
	}
	return r.wrap(r.s.clone())
}

func (s *record) clone() store {
	c := newRecord(s.schema)
	c.kernel = s.kernel.clone()
	c.marks = s.marks
	for i, v := range s.values {
		if v != nil {
			c.values[i] = v.clone()
		}
	}
	return c
}

// Context returns a copy of the events that the record has seen.
func (r Record[T]) Context() clock.DotSet { return r.state().seen.Clone() }

// AppendDigest appends a digest of r, for another replica's Diff.
func (r Record[T]) AppendDigest(b []byte) ([]byte, error) { return appendDigest(b, r) }

// Diff returns the part of r that a state with the given digest lacks, or little more.
func (r Record[T]) Diff(digest []byte) (delta Record[T], err error) {
	s, err := diffNested(r, digest)
	if err != nil {
		return delta, err
	}
	return r.wrap(s), nil
}

// AppendBinary appends the encoding of r. Equal states have equal encodings. It returns an error if an element cannot be
// encoded, or if more than 128 records and maps are nested.
func (r Record[T]) AppendBinary(b []byte) ([]byte, error) {
	return appendDocument(b, r)
}

// MarshalBinary returns the encoding of r.
func (r Record[T]) MarshalBinary() ([]byte, error) { return r.AppendBinary(nil) }

// UnmarshalBinary sets r from an encoding. After an error r is unchanged. Errors: [ErrFieldType], a *coterie.FormatError
// for a newer format, and an error for malformed bytes.
func (r *Record[T]) UnmarshalBinary(b []byte) error {
	read, err := readDocument(b, *r)
	if err == nil {
		*r = r.wrap(read)
	}
	return err
}

// MarshalJSON returns an object with the fields of T, for display: it omits the data that a merge needs. It also omits
// nested records without data, because a type may contain itself.
func (r Record[T]) MarshalJSON() ([]byte, error) { return r.state().marshalJSON() }

func (s *record) marshalJSON() ([]byte, error) {
	return jsonObject(func(yield func(any, any) bool) {
		for name, i := range s.schema.byName {
			v, f := s.peek(i), &s.schema.fields[i]
			if omit := v.core().empty() && nestingOf(f.zero).shape() == 1; !omit && !yield(name, f.typed(v)) {
				return
			}
		}
	})
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (r *Record[T]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(r) }

// state returns the memory of r, or new memory for the zero value.
func (r Record[T]) state() *record {
	if r.s == nil {
		return r.fresh().(*record)
	}
	return r.s
}

// peek returns the value of a field, or a new value that the record does not keep.
func (s *record) peek(i int) store {
	if s.values[i] == nil {
		return s.schema.fields[i].zero.fresh()
	}
	return s.values[i]
}

func (s *record) value(i int) store {
	s.values[i] = s.peek(i)
	return s.values[i]
}

// newRecord takes one allocation for a small record.
func newRecord(fields *schema) *record {
	v := &struct {
		record  record
		room    room[int]
		entries [8]entry[int]
		few     [7]store
	}{}
	s := &v.record
	s.schema = fields
	s.live = v.room.spare(v.entries[:])
	s.values = append(v.few[:0], make([]store, len(s.schema.fields))...)
	return s
}

func (s *record) core() core { return &s.kernel }

func (s *record) adopt(d clock.Dot, other store) {
	from := other.(*record)
	if _, i, found := from.at(d); found {
		s.adoptIn(i, d, from)
		s.insert(d, i)
		s.forms.set(d, from.forms.get(d))
	}
}

func (s *record) discard(d clock.Dot) {
	if at, i, found := s.at(d); found {
		s.discardIn(i, d)
		s.remove(at)
	}
}

func (s *record) collect(at stable, gone func(clock.Dot)) (n int) {
	drop := func(d clock.Dot) {
		gone(d)
		s.drop(d)
	}
	for _, v := range s.values {
		if v != nil {
			n += v.collect(at, drop)
		}
	}
	return n
}

func (s *record) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, i, _ := s.at(d)
	if i == markIndex {
		return append(b, markPrefix...), nil
	}
	f := &s.schema.fields[i]
	if !s.values[i].core().holds(d) {
		return b, f.wrap(errors.New("changed outside Edit, or encoded inside it"))
	}
	if label := s.forms.get(d); label != ownForm {
		b = label.append(b)
	} else {
		b = append(b, f.prefix...)
	}
	b, err := s.values[i].appendDot(b, d)
	return b, f.wrap(err)
}

func (s *record) takeDot(d clock.Dot, b []byte) error {
	if string(b) == markPrefix {
		s.addMark(d)
		return nil
	}
	i, label, payload, err := s.schema.find(b)
	if err == nil {
		s.insert(d, i)
		s.forms.set(d, label)
		err = s.value(i).takeDot(d, payload)
	}
	return s.schema.fields[i].wrap(err)
}
