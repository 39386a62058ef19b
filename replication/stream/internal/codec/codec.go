// Package codec encodes the keys, values and outputs of package stream.
//
// A restart must not change a result, which rules out the codecs of the standard library. Both gob and JSON omit
// unexported fields without an error. JSON also changes strings that are not UTF-8, and gob drops a pointer to zero.
package codec

import (
	"encoding"
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

const maxDepth = 1000

// Writer collects bytes, and keeps its first error.
type Writer struct {
	Bytes []byte
	Err   error
}

// Int appends a number, which must not be negative.
func (w *Writer) Int(n int64) { w.Bytes = wire.AppendUvarint(w.Bytes, uint64(n)) }

// Codec encodes values of one type. It is safe for concurrent use.
type Codec[T any] struct{ Description }

// Description is the part of a Codec that needs no type parameter.
type Description struct {
	// Shape has a line for each part of the type. The Codec reads the data of any type whose lines are among these.
	Shape  []string
	Err    error // the reason why the type has no encoding
	Shares bool  // a copy of a value may share memory with the value
	Points bool  // a comparable type holds a pointer or a time.Time, so == does not recognize a decoded value

	root *node
}

// Kinds beside the kinds of package reflect.
const (
	kindTime = reflect.UnsafePointer + 1 + iota
	kindBinary
)

// node describes one type.
type node struct {
	kind  reflect.Kind
	parts []*node
}

type binary interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// For returns the Codec of a type. The name begins each line of the shape.
func For[T any](name string) *Codec[T] {
	c := new(Codec[T])
	c.root = describe(&c.Description, reflect.TypeFor[T](), name, map[reflect.Type]*node{})
	return c
}

func describe(c *Description, t reflect.Type, path string, outer map[reflect.Type]*node) *node {
	if n := outer[t]; n != nil {
		c.Shape = append(c.Shape, path+" is recursive")
		return n
	}
	n, kind := &node{kind: t.Kind()}, t.Kind().String()
	outer[t] = n
	defer delete(outer, t)
	part := func(t reflect.Type, name string) { n.parts = append(n.parts, describe(c, t, path+name, outer)) }
	switch k := n.kind; {
	case t == reflect.TypeFor[time.Time]():
		n.kind, kind, c.Points = kindTime, "time", true
	case marshals(t):
		n.kind, kind, c.Shares = kindBinary, "binary", true
	case k == reflect.Struct:
		for f := range t.Fields() {
			part(f.Type, fmt.Sprintf(".%s#%d", f.Name, f.Index[0]))
		}
	case k == reflect.Array:
		part(t.Elem(), fmt.Sprintf("[%d]", t.Len()))
	case k == reflect.Map:
		c.Points = false
		if part(t.Key(), "[key]"); c.Points {
			c.Err = fmt.Errorf("%s cannot be saved, because its keys hold a pointer or a time.Time", path)
		}
		fallthrough
	case k == reflect.Slice, k == reflect.Pointer:
		part(t.Elem(), "[]")
		c.Shares, c.Points = true, c.Points || k == reflect.Pointer
	case k > reflect.Float64 && k != reflect.String:
		c.Err = fmt.Errorf("%s has the type %v, which cannot be saved; use another type, or MarshalBinary and UnmarshalBinary", path, t)
	}
	c.Shape = append(c.Shape, path+" is "+kind)
	return n
}

// marshals ignores methods that may come from an embedded field, because they would omit the other fields.
func marshals(t reflect.Type) bool {
	want := reflect.TypeFor[binary]()
	if t.Kind() == reflect.Struct {
		for f := range t.Fields() {
			if f.Anonymous && (f.Type.Implements(want) || reflect.PointerTo(f.Type).Implements(want)) {
				return false
			}
		}
	}
	return reflect.PointerTo(t).Implements(want)
}

// Write appends a value, in at least one byte.
func (c *Codec[T]) Write(w *Writer, value *T) {
	switch v := any(value).(type) { // the usual keys and values need no reflection
	case *string:
		w.Bytes = wire.AppendString(w.Bytes, *v)
	case *int:
		w.Bytes = wire.AppendVarint(w.Bytes, int64(*v))
	default:
		c.root.write(w, reflect.ValueOf(value).Elem(), 0)
	}
}

// Read replaces a value by the next value of the input. The result shares no memory with the input.
func (c *Codec[T]) Read(r *wire.Reader, value *T) {
	*value = *new(T)
	c.root.read(r, reflect.ValueOf(value).Elem(), 0)
}

// Clone returns a deep copy.
func Clone[T any](c *Codec[T], value T) (T, error) {
	var w Writer
	if c.Write(&w, &value); w.Err != nil {
		return value, w.Err
	}
	r := wire.NewReader(w.Bytes)
	c.Read(&r, &value)
	return value, r.Done()
}

// field returns a field that can be set, even if it is unexported.
func field(v reflect.Value, i int) reflect.Value {
	f := v.Field(i)
	if f.CanSet() {
		return f
	}
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

func (n *node) write(w *Writer, v reflect.Value, depth int) {
	switch k := n.kind; {
	case w.Err != nil:
	case depth > maxDepth:
		w.Err = fmt.Errorf("a value with the type %v has a cycle, or over %d levels", v.Type(), maxDepth)
	case k == reflect.String:
		w.Bytes = wire.AppendString(w.Bytes, v.String())
	case k == reflect.Bool:
		w.Bytes = wire.AppendBool(w.Bytes, v.Bool())
	case k <= reflect.Int64:
		w.Bytes = wire.AppendVarint(w.Bytes, v.Int())
	case k <= reflect.Uintptr:
		w.Bytes = wire.AppendUvarint(w.Bytes, v.Uint())
	case k <= reflect.Float64:
		w.Bytes = wire.AppendUint64(w.Bytes, math.Float64bits(v.Float()))
	case k == kindTime: // MarshalBinary fails for some offsets that Parse accepts
		t := (*time.Time)(v.Addr().UnsafePointer())
		_, offset := t.Zone()
		w.Bytes = wire.AppendBool(wire.AppendVarint(wire.AppendVarint(w.Bytes, t.Unix()), int64(offset)), t.Location() == time.Local)
		w.Int(int64(t.Nanosecond()))
	case k == kindBinary:
		data, err := v.Addr().Interface().(binary).MarshalBinary()
		w.Bytes, w.Err = wire.AppendBytes(w.Bytes, data), err
	case k == reflect.Struct:
		w.Int(int64(len(n.parts)))
		for i, part := range n.parts {
			part.write(w, field(v, i), depth+1)
		}
	case k != reflect.Array && v.IsNil():
		w.Int(0)
	default:
		w.Int(1)
		n.writeElements(w, v, depth+1)
	}
}

func (n *node) writeElements(w *Writer, v reflect.Value, depth int) {
	switch {
	case n.kind == reflect.Pointer:
		n.parts[0].write(w, v.Elem(), depth)
	case n.kind == reflect.Map:
		w.Int(int64(v.Len()))
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		for entries := v.MapRange(); entries.Next(); {
			key.SetIterKey(entries)
			value.SetIterValue(entries)
			n.parts[0].write(w, key, depth)
			n.parts[1].write(w, value, depth)
		}
	case n.kind == reflect.Slice && n.parts[0].kind == reflect.Uint8:
		w.Bytes = wire.AppendBytes(w.Bytes, v.Bytes())
	default:
		w.Int(int64(v.Len()))
		for i := range v.Len() {
			n.parts[0].write(w, v.Index(i), depth)
		}
	}
}

func (n *node) read(r *wire.Reader, v reflect.Value, depth int) {
	switch k := n.kind; {
	case depth > maxDepth:
		r.Fail("a value has over %d levels", maxDepth)
	case k == reflect.String:
		v.SetString(r.String())
	case k == reflect.Bool:
		v.SetBool(r.Bool())
	case k <= reflect.Int64:
		v.SetInt(r.Varint())
	case k <= reflect.Uintptr:
		v.SetUint(r.Uvarint())
	case k <= reflect.Float64:
		v.SetFloat(math.Float64frombits(r.Uint64()))
	case k == kindTime:
		*(*time.Time)(v.Addr().UnsafePointer()) = readTime(r)
	case k == kindBinary:
		if err := v.Addr().Interface().(binary).UnmarshalBinary(r.Bytes()); err != nil {
			r.Fail("%v: %v", v.Type(), err)
		}
	case k == reflect.Struct:
		for i := range r.Int(len(n.parts)) {
			n.parts[i].read(r, field(v, i), depth+1)
		}
	case r.Bool():
		n.readElements(r, v, depth+1)
	}
}

func readTime(r *wire.Reader) time.Time {
	seconds, offset, local := r.Varint(), r.Varint(), r.Bool()
	switch t := time.Unix(seconds, int64(r.Int(1e9))); {
	case local:
		return t
	case offset == 0:
		return t.UTC()
	default:
		return t.In(time.FixedZone("", int(offset)))
	}
}

func (n *node) readElements(r *wire.Reader, v reflect.Value, depth int) {
	switch t := v.Type(); {
	case n.kind == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		n.parts[0].read(r, v.Elem(), depth)
	case n.kind == reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range r.Count(2) {
			key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
			n.parts[0].read(r, key, depth)
			n.parts[1].read(r, value, depth)
			v.SetMapIndex(key, value)
		}
	case n.kind == reflect.Slice && n.parts[0].kind == reflect.Uint8:
		v.SetBytes(append([]byte{}, r.Bytes()...))
	default:
		count := r.Count(1)
		if n.kind == reflect.Slice {
			v.Set(reflect.MakeSlice(t, count, count))
		} else if count != v.Len() {
			r.Fail("%d elements for a %v", count, t)
		}
		for i := range v.Len() {
			n.parts[0].read(r, v.Index(i), depth)
		}
	}
}
