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
		"which returns the value that it wraps, or nil to hide the optional methods on purpose",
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

// contents yields the result of Unwrap, or else each S in a field.
// Reflection cannot call Unwrap on the value of an unexported field, so the fields of that value count instead.
func contents[S any](outer reflect.Value) iter.Seq[reflect.Value] {
	return func(yield func(reflect.Value) bool) {
		if outer.CanInterface() && declares[S](outer.Interface()) {
			if inner := unwrap[S](outer.Interface()); inner != nil {
				yield(reflect.ValueOf(inner))
			}
			return
		}
		for _, inner := range held[S](outer) {
			if !yield(inner) {
				return
			}
		}
		heldInPlace[S](outer)(yield)
	}
}

// heldInPlace yields the addresses of the struct fields that are an S only by pointer, such as a host.MemoryJournal.
func heldInPlace[S any](outer reflect.Value) iter.Seq[reflect.Value] {
	return func(yield func(reflect.Value) bool) {
		fields := reflect.Indirect(outer)
		if fields.Kind() != reflect.Struct || fields.Type().Name() == "" || !fields.CanAddr() {
			return
		}
		for i := range fields.NumField() {
			inner := fields.Field(i).Addr()
			if inner.Type().Implements(reflect.TypeFor[S]()) && !yield(inner) {
				return
			}
		}
	}
}
