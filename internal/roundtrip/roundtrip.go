// Package roundtrip finds the parts of a value that its encoding loses without an error.
package roundtrip

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"math/bits"
	"reflect"
	"strings"
)

// Checker compares a value with its decoded form.
type Checker struct {
	// Strict also looks at the types with their own JSON: in a field that JSON skips, and inside a clock.DVVSet. Package crdt
	// must not set it, because stored states can have such elements.
	Strict bool
}

// Check returns an error that names the first difference between a value and its decoded form.
func (c Checker) Check(sent, back reflect.Value) error {
	if where, same := c.unchanged(sent, back); !same {
		return fmt.Errorf("decoding would change %s", cmp.Or(where, "its value"))
	}
	return nil
}

// unchanged reports whether a value is the same after encoding and decoding. If not, it also returns the field that
// differs. Numbers in interfaces become floats, and an empty slice or map may become nil; these do not count as changes.
// It trusts types with their own JSON or text encoding.
func (c Checker) unchanged(a, b reflect.Value) (where string, same bool) {
	if a.Kind() != b.Kind() {
		return "", number(a) == number(b)
	}
	if EncodesItself(a.Type()) && !embeds(a.Type(), EncodesItself) {
		if c.Strict && a.Type() == b.Type() && a.CanInterface() && strings.HasPrefix(a.Type().String(), "clock.DVVSet[") {
			where, same := c.unchanged(a.MethodByName("Values").Call(nil)[0], b.MethodByName("Values").Call(nil)[0])
			return join("Values", where), same
		}
		return "", a.Type() == b.Type() // in an interface it comes back as a plain string or map
	}
	switch a.Kind() {
	case reflect.Struct:
		for i := range a.NumField() {
			if c.Strict && skipped(a.Type().Field(i)) && !a.Field(i).IsZero() && b.Field(i).IsZero() {
				return a.Type().Field(i).Name, false
			}
			if where, same := c.unchanged(a.Field(i), b.Field(i)); !same {
				return join(a.Type().Field(i).Name, where), false
			}
		}
		return "", true
	case reflect.Array, reflect.Slice:
		if a.Len() != b.Len() {
			return "", false
		}
		for i := range a.Len() {
			if where, same := c.unchanged(a.Index(i), b.Index(i)); !same {
				return join(fmt.Sprint(i), where), false
			}
		}
		return "", true
	case reflect.Map:
		if a.Len() != b.Len() || a.Type().Key() != b.Type().Key() {
			return "", false
		}
		for _, k := range a.MapKeys() {
			if !b.MapIndex(k).IsValid() {
				return fmt.Sprint(k), false
			}
			if where, same := c.unchanged(a.MapIndex(k), b.MapIndex(k)); !same {
				return join(fmt.Sprint(k), where), false
			}
		}
		return "", true
	case reflect.Pointer, reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return "", a.IsNil() == b.IsNil()
		}
		return c.unchanged(a.Elem(), b.Elem())
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return "", a.IsZero()
	default:
		return "", a.Equal(b)
	}
}

// skipped reports whether encoding/json leaves a field out.
func skipped(f reflect.StructField) bool {
	return (!f.IsExported() && !f.Anonymous) || f.Tag.Get("json") == "-"
}

func join(field, rest string) string {
	if rest == "" {
		return field
	}
	return field + "." + rest
}

// EncodesItself reports whether a type has its own JSON or text encoding.
func EncodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Marshaler]()) || p.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// EmbedsEncoder reports whether a struct embeds a type such as time.Time beside other fields. The promoted methods of
// that type encode only the embedded field.
// Only a Strict check counts an embedded type that has just a binary encoding.
func (c Checker) EmbedsEncoder(t reflect.Type) bool {
	if !c.Strict {
		return embeds(t, EncodesItself)
	}
	return embeds(t, func(field reflect.Type) bool {
		return EncodesItself(field) || reflect.PointerTo(field).Implements(reflect.TypeFor[encoding.BinaryMarshaler]())
	})
}

func embeds(t reflect.Type, encodes func(reflect.Type) bool) bool {
	if t.Kind() != reflect.Struct || t.NumField() < 2 {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous && encodes(f.Type) {
			return true
		}
	}
	return false
}

// number returns a number that a float64 holds exactly, and NaN for every other value.
func number(v reflect.Value) float64 {
	exact := func(n uint64) bool { return bits.Len64(n)-bits.TrailingZeros64(n) <= 53 }
	switch {
	case v.CanInt() && exact(uint64(max(v.Int(), -v.Int()))):
		return float64(v.Int())
	case v.CanUint() && exact(v.Uint()):
		return float64(v.Uint())
	case v.CanFloat():
		return v.Float()
	}
	return math.NaN()
}
