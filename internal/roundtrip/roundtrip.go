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
)

// Check returns an error that names the first difference between a value and its decoded form.
func Check(sent, back reflect.Value) error {
	if where, same := unchanged(sent, back); !same {
		return fmt.Errorf("decoding would change %s", cmp.Or(where, "its value"))
	}
	return nil
}

// unchanged reports whether a value is the same after encoding and decoding. If not, it also returns the field that
// differs. Numbers in interfaces become floats, and an empty slice or map may become nil; these do not count as changes.
// It trusts types with their own JSON or text encoding.
func unchanged(a, b reflect.Value) (where string, same bool) {
	if a.Kind() != b.Kind() {
		return "", number(a) == number(b)
	}
	if EncodesItself(a.Type()) && !EmbedsEncoder(a.Type()) {
		return "", a.Type() == b.Type() // in an interface it comes back as a plain string or map
	}
	switch a.Kind() {
	case reflect.Struct:
		for i := range a.NumField() {
			if where, same := unchanged(a.Field(i), b.Field(i)); !same {
				return join(a.Type().Field(i).Name, where), false
			}
		}
		return "", true
	case reflect.Array, reflect.Slice:
		if a.Len() != b.Len() {
			return "", false
		}
		for i := range a.Len() {
			if where, same := unchanged(a.Index(i), b.Index(i)); !same {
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
			if where, same := unchanged(a.MapIndex(k), b.MapIndex(k)); !same {
				return join(fmt.Sprint(k), where), false
			}
		}
		return "", true
	case reflect.Pointer, reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return "", a.IsNil() == b.IsNil()
		}
		return unchanged(a.Elem(), b.Elem())
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return "", a.IsZero()
	default:
		return "", a.Equal(b)
	}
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
func EmbedsEncoder(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || t.NumField() < 2 {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous && EncodesItself(f.Type) {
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
