package seam

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// lookups find the optional methods whose names are so rare that another signature must be a mistake.
// Each name is a constant. With a variable name, the linker would keep all exported methods of every program.
var lookups = [...]func(reflect.Type) (reflect.Method, bool){
	func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("LocatePeer") },
	func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("SetDeparted") },
	func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("SetPeer") },
	func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("WatchPeers") },
}

// CheckSignatures rejects a method that has the name of a method of the interface T, but another signature.
// [As] would skip that method in silence. Only the names in lookups are checked.
func CheckSignatures[T, S any](s S) error {
	var errs []error
	for _, lookup := range lookups {
		wanted, ok := lookup(reflect.TypeFor[T]())
		if !ok {
			continue
		}
		for layer := range layers(s) {
			method, ok := lookup(reflect.TypeOf(layer))
			if !ok {
				continue
			}
			if signature := withoutReceiver(method.Type); signature != wanted.Type {
				errs = append(errs, fmt.Errorf("the method %s of %T is a %v, and would never be called; make it a %v, or rename it",
					wanted.Name, layer, signature, wanted.Type))
			}
			break // a wrapper with the right method may adapt the value that it wraps
		}
	}
	return errors.Join(errs...)
}

func withoutReceiver(method reflect.Type) reflect.Type {
	return reflect.FuncOf(slices.Collect(method.Ins())[1:], slices.Collect(method.Outs()), method.IsVariadic())
}
