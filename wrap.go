package coterie

import "github.com/coterie-go/coterie/internal/seam"

// As returns the first value that has the methods of T: s itself, or else the value that s wraps, and so on.
// The library finds optional methods in this way; see "Wrappers" in the overview.
//
// A value wraps:
//   - the result of its method Unwrap, if that returns an interface. The result nil hides the inner value.
//   - otherwise, the interface value that it embeds, if it is a named struct and the field is exported.
//
// If s has an interface type, such as [Transport], both rules count only that interface and wider ones.
// A struct without a name, such as struct{ coterie.Transport }{t}, hides the inner value.
//
// Never use As for a method that carries data, such as SendParts or Seek. That data would pass the wrappers by.
// As uses reflection, so call it once and keep the result.
func As[T, S any](s S) (T, bool) { return seam.As[T](s) }
