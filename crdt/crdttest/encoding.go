package crdttest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"

	"pgregory.net/rapid"
)

const dropsState = "the encoding drops a part of the state. " +
	"AppendBinary must write each field, and UnmarshalBinary must read it; encoding/json and gob skip unexported fields"

// checkEncoding checks that a decoded state is equal to the encoded one and behaves in the same way.
func (r *run) checkEncoding() {
	a := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "encoded")]
	b := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "other")]
	wire := encode(r.t, a)
	read := r.suite.zero()
	if err := read.UnmarshalBinary(wire); err != nil {
		r.t.Fatalf("decoding what was encoded: %v", err)
	}
	r.equal(dropsState, a, read)
	for i := range wire {
		wire[i] ^= 0xff
	}
	r.equal("UnmarshalBinary keeps the memory of its input. Copy the bytes", a, read)
	r.equal(dropsState, join(b, a), join(b, read))
	r.equal(dropsState, join(a, b), join(read, b))

	// Both sides go through Merge, which leaves out the fields that belong to one replica and need no encoding.
	r.checkValues(func() (state, state) { return join(a), join(read) })
	r.checkValues(func() (state, state) { return join(b, a), join(b, read) })
	// A Value with a Model depends on the history alone, so it shows no such field.
	if r.suite.Model != nil {
		r.checkValues(func() (state, state) { return join(a), read })
	}
}

// checkValues finds a field that the encoding drops. A comparison of encodings cannot: the field is missing on both sides.
// It builds the states again for each sample, because Merge may store something random, or the current time.
func (r *run) checkValues(build func() (original, decoded state)) {
	original, decoded := build()
	want, got := r.suite.Value(original), r.suite.Value(decoded)
	if reflect.DeepEqual(want, got) {
		return
	}
	// A value such as a big.Float has internals that no encoding keeps, but prints the same.
	noModel := r.suite.Model == nil
	if noModel && fmt.Sprint(want) == fmt.Sprint(got) {
		return
	}
	// If the states have the same content, Value shows an accident, such as map order or the zone of a time.
	content := fingerprinter{anyOrder: noModel}
	if content.of(original.pointer()) == content.of(decoded.pointer()) {
		return
	}
	sample := func() (any, any) {
		original, decoded := build()
		return r.suite.Value(original), r.suite.Value(decoded)
	}
	visible := fingerprinter{anyOrder: noModel, skipPrivate: noModel}
	if visible.alwaysDiffer(sample) {
		r.reject(fmt.Sprintf("%s.\nThe value is %v, and %v after AppendBinary and UnmarshalBinary. "+
			"If that difference is harmless, let Suite.Value return only the replicated content\n%s", dropsState, want, got, describe(r.events)))
	}
}

// requireOneEncoding fails the test if the encoding of a state varies. Every other comparison would blame the wrong method.
func requireOneEncoding(t tester, s state) {
	t.Helper()
	first := encode(t, s)
	for range repeats {
		if again := encode(t, s); !bytes.Equal(first, again) {
			t.Fatalf("AppendBinary is not deterministic. Sort the keys of each map; gob does not.\nOne state has two encodings:\n%x\n%x", first, again)
		}
	}
}

// checkJSON checks that encoding/json loses nothing without an error.
func (r *run) checkJSON() {
	if !decodesJSON(reflect.TypeOf(r.suite.zero().pointer()).Elem()) {
		return
	}
	sent := r.states[rapid.IntRange(0, len(r.states)-1).Draw(r.t, "as JSON")]
	got := r.suite.zero()
	if text, err := json.Marshal(sent.pointer()); err == nil && json.Unmarshal(text, got.pointer()) == nil {
		r.equal("encoding/json loses a part of the state without an error. Encode each field, or let UnmarshalJSON fail", sent, got)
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
