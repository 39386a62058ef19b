package crdt

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"

	"github.com/coterie-go/coterie/clock"
)

// form holds the received bytes of an element that this program would encode differently. Another version of the program wrote
// them, with other fields in its struct. A replica passes these bytes on. If it encoded the element again, it would strip the
// unknown fields, and replicas would have different values for one write.
//
// A marker precedes the bytes, because an encoding may be empty.
type form string

// ownForm stands for this program's own encoding. It is the usual form, and costs no memory.
const ownForm form = ""

func formOf(received []byte) form { return "=" + form(received) }

func (f form) append(b []byte) []byte { return append(b, f[1:]...) }

// appendValue appends an element in the form f.
func appendValue[E any](b []byte, e E, f form) ([]byte, error) {
	if f != ownForm {
		return f.append(b), nil
	}
	return appendElem(b, e)
}

// receive decodes an element of another replica.
func receive[E any](b []byte) (E, form, error) {
	e, err := readElem[E](b)
	switch any(&e).(type) {
	case *string, *[]byte, *int, *int64, *uint64, *struct{}:
		return e, ownForm, err
	}
	if err != nil || basic(reflect.TypeFor[E]()) || encodesAs(e, b) {
		return e, ownForm, err
	}
	return e, formOf(b), nil
}

// encodesAs reports whether b is this program's own encoding of e.
func encodesAs[E any](e E, b []byte) bool {
	var own []byte
	var err error
	switch any(&e).(type) {
	case encoding.BinaryAppender, encoding.BinaryMarshaler:
		own, err = appendOther(nil, new(e))
	default: // appendJSON would also decode the result
		own, err = json.Marshal(e)
	}
	return err == nil && bytes.Equal(own, b)
}

// variant is one form of a key. Keys that differ only in unknown fields are one key for this program, but the state keeps each
// variant.
type variant[K comparable] struct {
	key  K
	form form
}

func (v variant[K]) append(b []byte) ([]byte, error) { return appendKey(b, v.key, v.form) }

// dotForms has the form of each live dot, except ownForm.
type dotForms map[clock.Dot]form

func (m *dotForms) get(d clock.Dot) form {
	if *m == nil { // saves a call in the usual case
		return ownForm
	}
	return (*m)[d]
}

func (m *dotForms) set(d clock.Dot, f form) {
	if f == ownForm {
		return
	}
	if *m == nil {
		*m = dotForms{}
	}
	(*m)[d] = f
}
