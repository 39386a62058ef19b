package seam

import (
	"reflect"
)

// Either returns the first value that [As] would find for A or for B, or nil.
// It serves two interfaces with one purpose, where an inner A must not bypass a wrapper's B.
func Either[A, B, S any](s S) any {
	for layer := range layers(s) {
		switch layer.(type) {
		case A, B:
			return layer
		}
	}
	return nil
}

// Outermost finds a method that carries data. It never looks into a wrapper, and distrusts a method that s may have inherited.
//
// Suppose that a struct embeds a *tcp.Transport, and encrypts in its own Send. The promoted SendParts would send plaintext.
func Outermost[T, S any](s S) (found T, ok bool) {
	wanted := reflect.TypeFor[T]()
	if outer := reflect.Indirect(reflect.ValueOf(s)); outer.Kind() == reflect.Struct {
		for field := range outer.Type().Fields() {
			promotes := field.Type.Implements(wanted) || reflect.PointerTo(field.Type).Implements(wanted)
			if field.Anonymous && promotes {
				return found, false
			}
		}
	}
	found, ok = any(s).(T)
	return found, ok
}
