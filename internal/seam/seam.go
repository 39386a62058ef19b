// Package seam looks through the wrappers around the interfaces that connect the packages, such as coterie.Transport.
// It implements coterie.As, and rejects a wrapper that would switch off an optional method by accident.
//
// The type parameter S is the interface of the seam. Only As takes other types too. All functions use reflection.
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

// Innermost returns the last value that [As] looks at.
func Innermost[S any](s S) (inner any) {
	for layer := range layers(s) {
		inner = layer
	}
	return inner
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

// unwrap returns the value that a wrapper wraps, or nil.
func unwrap[S any](outer any) any {
	if method := unwrapMethod[S](outer); method.IsValid() {
		return method.Call(nil)[0].Interface()
	}
	for field, inner := range held[S](reflect.ValueOf(outer)) {
		if isTransparent(field, inner) {
			return inner.Interface()
		}
	}
	return nil
}

// declares reports whether a wrapper has the method Unwrap.
func declares[S any](outer any) bool { return unwrapMethod[S](outer).IsValid() }

// unwrapMethod returns the method Unwrap of a wrapper, or the zero Value. Its result may be a wider interface than S.
func unwrapMethod[S any](outer any) reflect.Value {
	value := reflect.ValueOf(outer)
	if value.Kind() != reflect.Pointer { // the method may have a pointer receiver, although the caller has passed a value
		pointer := reflect.New(value.Type())
		pointer.Elem().Set(value)
		value = pointer
	}
	method := value.MethodByName("Unwrap")
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return reflect.Value{}
	}
	if result := method.Type().Out(0); result.Kind() != reflect.Interface || !result.Implements(interfaceOf[S]()) {
		return reflect.Value{}
	}
	return method
}

// interfaceOf returns the interface that all layers implement. A caller with a concrete type has named none, so each interface counts.
func interfaceOf[S any]() reflect.Type {
	if seam := reflect.TypeFor[S](); seam.Kind() == reflect.Interface {
		return seam
	}
	return reflect.TypeFor[any]()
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
			if !field.Type.Implements(interfaceOf[S]()) {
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
