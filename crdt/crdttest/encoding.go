package crdttest

import (
	"encoding/json"
	"reflect"

	"pgregory.net/rapid"
)

// checkEncoding checks that a decoded state is equal to the encoded one and behaves in the same way.
func (r *run) checkEncoding() {
	a := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "encoded")]
	b := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "other")]
	wire := encode(r.t, a)
	read := r.suite.zero()
	if err := read.UnmarshalBinary(wire); err != nil {
		r.t.Fatalf("decoding what was encoded: %v", err)
	}
	for i := range wire {
		wire[i] ^= 0xff // the decoded state must not share memory with the input
	}
	r.equal("a state and what was decoded of its encoding", a, read)
	r.equal("merging a state and what was decoded of it", join(b, a), join(b, read))
	r.equal("merging into a state and into what was decoded", join(a, b), join(read, b))
}

// checkJSON checks that encoding/json loses nothing without an error.
func (r *run) checkJSON() {
	if !decodesJSON(reflect.TypeOf(r.suite.zero().pointer()).Elem()) {
		return
	}
	sent := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "as JSON")]
	got := r.suite.zero()
	if text, err := json.Marshal(sent.pointer()); err == nil && json.Unmarshal(text, got.pointer()) == nil {
		r.equal("a state and the state that encoding/json gave back without an error", sent, got)
	}
}

// decodesJSON reports whether the author of a type has given it an UnmarshalJSON. The method of an embedded field is not
// a promise about the whole type.
func decodesJSON(t reflect.Type) bool {
	has := func(t reflect.Type) bool {
		method := reflect.TypeFor[json.Unmarshaler]()
		return t.Implements(method) || reflect.PointerTo(t).Implements(method)
	}
	if t.Kind() == reflect.Struct {
		for field := range t.Fields() {
			if field.Anonymous && has(field.Type) {
				return false
			}
		}
	}
	return has(t)
}
