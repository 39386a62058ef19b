package crdt

import (
	"bytes"
	"cmp"
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/roundtrip"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrFieldType is returned, with the name of the field, when an encoding has a field of a [Record] with another type.
// Replicas reject each other's states while such a field has data. To recover, clear the field with the program that wrote
// it. Then give the field a new name in all programs, because journals still hold the old writes.
//
// The check cannot distinguish two element types that both have their own encoding methods.
//
// The struct in an [MVRegister] may gain or lose fields, but not both at once. The check therefore examines each value
// of such a register, and rejects these:
//   - a value that does not decode
//   - a value that has an unknown field and lacks a known field, unless the missing field has omitempty
//   - a value with a renamed omitempty field, if nothing else has changed
//
// If the struct has other changes too, a renamed omitempty field is treated as a new field. Replicas keep its bytes,
// and the old field reads as empty.
var ErrFieldType = errors.New("written with another type; give the changed field a new name")

// CheckRecord returns an error if T, or a record inside T, is not valid for a [Record]. T must be a struct whose fields are
// exported, are [Causal], and have different names. Call it in a test.
func CheckRecord[T any]() error {
	_, err := readSchema(reflect.TypeFor[T](), map[reflect.Type]bool{})
	return err
}

// schema describes the struct of a record.
type schema struct {
	// fields ends with an extra register without a prefix. It holds the dots of all unknown fields, still encoded.
	fields []field
	byName map[string]int
}

// field describes one field of a record.
type field struct {
	name   string
	layout string          // describes the type; its hash is part of the format
	prefix []byte          // the label with its length
	growth *growth         // nil if the type must not change at all
	zero   shell           // the zero value of the field's type
	typed  func(store) any // returns a value of the field's type
}

func fieldOf[V Causal[V]](zero V, k kind, elements string) field {
	return field{layout: layoutOf(k, elements), zero: zero, typed: func(v store) any { return zero.wrap(v) }}
}

func layoutOf(k kind, elements string) string { return fmt.Sprintf("%d(%s)", k, elements) }

// headOf returns the bytes of a label before the name.
func headOf(shape byte, layout string) []byte {
	return wire.AppendUint64([]byte{shape}, xxhash.Sum64String(layout))[:labelHead]
}

func (f *field) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("field %q: %w", f.name, err)
}

// schemas stores the schema of each struct type.
var schemas sync.Map

func schemaOf(t reflect.Type) *schema {
	if s, found := schemas.Load(t); found {
		return s.(*schema)
	}
	s, err := readSchema(t, map[reflect.Type]bool{})
	if err != nil {
		panic(err.Error())
	}
	schemas.Store(t, s)
	return s
}

// readSchema also checks the records inside t. The set checked ends the recursion for a type that contains itself.
func readSchema(t reflect.Type, checked map[reflect.Type]bool) (*schema, error) {
	if t.Kind() != reflect.Struct {
		return nil, fmt.Errorf("crdt: record %v is not a struct", t)
	}
	checked[t] = true
	s := &schema{byName: map[string]int{}}
	for declared := range t.Fields() {
		name := cmp.Or(declared.Tag.Get("crdt"), declared.Name)
		zero, causal := reflect.TypeAssert[shell](reflect.Zero(declared.Type))
		var fault string
		switch first, twice := s.byName[name]; {
		case !causal || declared.Type.PkgPath() != reflect.TypeFor[schema]().PkgPath(): // pointers and wrappers have the methods too
			fault = fmt.Sprintf("has type %v, which is not a crdt.Causal", declared.Type)
		case !declared.IsExported():
			fault = "is not exported"
		case declared.Tag.Get("crdt") == "" && strings.Contains(string(declared.Tag), "crdt:"):
			fault = fmt.Sprintf("has the malformed tag %#q", declared.Tag)
		case twice:
			fault = fmt.Sprintf("has the name %q, as field %s has", name, t.Field(first).Name)
		case name == "-" || strings.Contains(name, ","):
			fault = fmt.Sprintf("has the tag %q, but the tag is only a name and has no options", name)
		}
		if fault != "" {
			return nil, fmt.Errorf("crdt: record %v: field %s %s", t, declared.Name, fault)
		}
		inside := nestingOf(zero)
		if inside.record != nil && !checked[inside.record] {
			if _, err := readSchema(inside.record, checked); err != nil {
				return nil, err
			}
		}
		f := zero.asField()
		head := headOf(inside.shape(), f.layout)
		f.name, f.prefix = name, wire.AppendBytes(nil, append(head, name...))
		s.byName[name] = len(s.fields)
		s.fields = append(s.fields, f)
	}
	s.fields = append(s.fields, MVRegister[string]{}.asField())
	return s, nil
}

// find returns the field of an encoded dot, the form of its label, and the payload for that field. The caller has checked the
// label's length.
func (s *schema) find(b []byte) (i int, f form, payload []byte, err error) {
	r := wire.NewReader(b)
	label := r.Bytes()
	i, known := s.byName[string(label[labelHead:])]
	payload = r.Rest()
	switch {
	case !known:
		return len(s.fields) - 1, ownForm, b, nil
	case bytes.HasPrefix(b, s.fields[i].prefix):
		return i, ownForm, payload, nil
	case s.fields[i].growth.explains(label[:labelHead], payload):
		return i, formOf(b[:len(b)-len(payload)]), payload, nil
	}
	return i, ownForm, nil, ErrFieldType
}

// layout describes the encoding of an element. A decoder for another layout would misread the element or drop a part of it.
// The names of types and the order of fields do not count.
func layout(t reflect.Type) string {
	if t != timeType && reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.BinaryUnmarshaler]()) {
		return "binary"
	}
	if t.Kind() < reflect.Array || t.Kind() == reflect.String {
		return t.Kind().String() // appendElem ignores its JSON methods
	}
	return jsonLayout(t, nil, func(name string) string { return name })
}

// jsonLayout passes the name of each field through rename.
func jsonLayout(t reflect.Type, outer []reflect.Type, rename func(string) string) string {
	var parts []string
	switch k, path := t.Kind(), append(outer, t); {
	case t == timeType:
		return "time"
	case roundtrip.EncodesItself(t) || slices.Contains(outer, t):
		return "own"
	case k == reflect.Struct:
		for f := range t.Fields() {
			if tag := f.Tag.Get("json"); tag != "-" && (f.IsExported() || f.Anonymous) {
				name, _, _ := strings.Cut(tag, ",")
				if !f.Anonymous || f.Type.Kind() != reflect.Struct { // JSON has no name for an embedded struct
					name = cmp.Or(name, f.Name)
				}
				parts = append(parts, rename(name)+":"+jsonLayout(f.Type, path, rename))
			}
		}
		slices.Sort(parts)
	case k == reflect.Map:
		parts = []string{jsonLayout(t.Key(), path, rename), jsonLayout(t.Elem(), path, rename)}
	case k == reflect.Array:
		parts = []string{fmt.Sprint(t.Len()), jsonLayout(t.Elem(), path, rename)}
	case k == reflect.Slice || k == reflect.Pointer:
		parts = []string{jsonLayout(t.Elem(), path, rename)}
	}
	return fmt.Sprint(t.Kind(), parts)
}
