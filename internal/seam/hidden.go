package seam

import (
	"fmt"
	"iter"
	"reflect"
	"slices"
)

// Optional describes an optional method.
type Optional struct {
	name    string
	methods reflect.Type
}

// Method returns the Optional for an interface T. The name stands in errors. To get it by reflection would make the linker keep
// all exported methods of the program.
func Method[T any](name string) Optional { return Optional{name, reflect.TypeFor[T]()} }

// CheckVisible returns an error if s loses an optional method, because a wrapper holds its inner value where [As] does not look.
// A wrapper with the method Unwrap has declared its intent, and always passes.
func CheckVisible[S any](s S, optional ...Optional) error {
	return check[S](slices.Collect(layers(s)), optional)
}

// CheckDeclared is [CheckVisible] for a seam that does not guess: a wrapper that embeds its inner value needs Unwrap too.
func CheckDeclared[S any](s S, optional ...Optional) error {
	var declared []any
	for layer := range layers(s) {
		declared = append(declared, layer)
		if !declares[S](layer) {
			break
		}
	}
	return check[S](declared, optional)
}

// check looks for an optional method that all visible layers lack, but that a value inside them has.
func check[S any](visible []any, optional []Optional) error {
	for _, o := range optional {
		if slices.ContainsFunc(visible, func(layer any) bool { return reflect.TypeOf(layer).Implements(o.methods) }) {
			continue
		}
		// The innermost wrapper comes first, because an Unwrap further out would not help.
		for _, layer := range slices.Backward(visible) {
			if declares[S](layer) {
				continue
			}
			search := search[S]{methods: o.methods, seen: map[pointer]bool{}}
			if owner := search.inside(reflect.ValueOf(layer)); owner != nil {
				return hiddenError[S](reflect.TypeOf(layer), owner, o.name)
			}
		}
	}
	return nil
}

func hiddenError[S any](wrapper, owner reflect.Type, method string) error {
	return fmt.Errorf("%v hides the method %s of the %v that it holds; give it the method Unwrap() %v, "+
		"with that result type; return the value that it wraps, or nil to hide the optional methods on purpose",
		wrapper, method, owner, reflect.TypeFor[S]())
}

// search finds the owner of some methods among the values that a wrapper holds, at any depth.
type search[S any] struct {
	methods reflect.Type
	seen    map[pointer]bool // values may point to each other
}

// pointer includes the type, because a struct shares its address with its first field.
type pointer struct {
	to      reflect.Type
	address uintptr
}

// inside returns the type of the owner, or nil.
func (s search[S]) inside(outer reflect.Value) reflect.Type {
	if outer.Kind() == reflect.Pointer {
		p := pointer{outer.Type(), outer.Pointer()}
		if outer.IsNil() || s.seen[p] {
			return nil
		}
		s.seen[p] = true
	}
	for inner := range contents[S](outer) {
		if inner.Type().Implements(s.methods) {
			return inner.Type()
		}
		if owner := s.inside(inner); owner != nil {
			return owner
		}
	}
	return nil
}

// contents yields the result of Unwrap, or else each S that the value holds.
// Reflection cannot call Unwrap on the value of an unexported field, so the fields of that value count instead.
func contents[S any](outer reflect.Value) iter.Seq[reflect.Value] {
	return func(yield func(reflect.Value) bool) {
		if outer.CanInterface() && declares[S](outer.Interface()) {
			if inner := unwrap[S](outer.Interface()); inner != nil {
				yield(reflect.ValueOf(inner))
			}
			return
		}
		// A struct without a name hides methods on purpose; see held.
		if body := reflect.Indirect(outer); body.Kind() != reflect.Struct || body.Type().Name() != "" {
			parts[S](body, yield)
		}
	}
}

// parts yields each S that is a field or an element of a value, also in nested structs, slices and maps. It returns false to stop.
// It follows no pointer to another type, because that may lead to objects which other goroutines are changing.
func parts[S any](whole reflect.Value, yield func(reflect.Value) bool) bool {
	for part := range members[S](whole) {
		if part.Kind() == reflect.Interface && isSeam[S](part.Type()) {
			part = part.Elem()
		} else if part.CanAddr() && isSeam[S](part.Addr().Type()) { // such as a host.MemoryJournal
			part = part.Addr()
		}
		switch {
		case !part.IsValid():
		case isSeam[S](part.Type()):
			if !yield(part) {
				return false
			}
		case !parts[S](part, yield):
			return false
		}
	}
	return true
}

func isSeam[S any](t reflect.Type) bool { return t.Implements(reflect.TypeFor[S]()) }

// members yields the fields of a struct, or the elements of a collection of S.
func members[S any](whole reflect.Value) iter.Seq[reflect.Value] {
	return func(yield func(reflect.Value) bool) {
		switch kind := whole.Kind(); {
		case kind == reflect.Struct:
			for _, field := range whole.Fields() {
				if !yield(field) {
					return
				}
			}
		case (kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map) && isSeam[S](whole.Type().Elem()):
			for _, element := range whole.Seq2() {
				if !yield(element) {
					return
				}
			}
		}
	}
}
