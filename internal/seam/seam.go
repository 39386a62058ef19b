// Package seam looks through the wrappers around the interfaces that connect the packages, such as coterie.Transport.
// It implements coterie.As, and rejects a wrapper that would switch off an optional method by accident.
//
// In each function, the type parameter S must be the interface of the seam. All functions use reflection.
package seam

import (
	"iter"
	"reflect"
)

// As implements coterie.As.
func As[T, S any](s S) (found T, ok bool) {
	for layer := range layers(s) {
		if found, ok = layer.(T); ok {
			break
		}
	}
	return found, ok
}

// layers yields s, the value that s wraps, and so on.
func layers[S any](s S) iter.Seq[any] {
	return func(yield func(any) bool) {
		layer := any(s)
		for layer != nil && yield(layer) {
			layer = unwrap[S](layer)
		}
	}
}

type unwrapper[S any] interface{ Unwrap() S }

// unwrap returns the value that a wrapper wraps, or nil.
func unwrap[S any](outer any) any {
	if w, ok := outer.(unwrapper[S]); ok {
		return w.Unwrap()
	}
	for field, inner := range held[S](reflect.ValueOf(outer)) {
		if isTransparent(field, inner) {
			return inner.Interface()
		}
	}
	return nil
}

// isTransparent reports whether [As] looks into a field. An embedded struct needs no look, because Go promotes its methods.
func isTransparent(field reflect.StructField, inner reflect.Value) bool {
	return field.Anonymous && field.Type.Kind() == reflect.Interface && inner.CanInterface()
}

// held yields the fields of a named struct that hold an S, with their dynamic values. That includes promoted fields.
func held[S any](outer reflect.Value) iter.Seq2[reflect.StructField, reflect.Value] {
	return func(yield func(reflect.StructField, reflect.Value) bool) {
		fields := reflect.Indirect(outer)
		// A struct without a name can override no method, so its only purpose is to hide methods.
		if fields.Kind() != reflect.Struct || fields.Type().Name() == "" {
			return
		}
		for _, field := range reflect.VisibleFields(fields.Type()) {
			if !field.Type.Implements(reflect.TypeFor[S]()) {
				continue
			}
			inner, err := fields.FieldByIndexErr(field.Index) // fails behind an embedded nil pointer
			if err == nil && inner.Kind() == reflect.Interface {
				inner = inner.Elem()
			}
			if inner.IsValid() && !yield(field, inner) {
				return
			}
		}
	}
}
