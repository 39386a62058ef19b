package crdt

import (
	"bytes"
	"encoding/json"
	"reflect"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// stamped is a value with the time of its write. All last-writer-wins types consist of it. The field dead marks a
// deleted value.
type stamped[T any] struct {
	at    clock.Timestamp
	dead  bool
	value T
	form  form
}

// validTime reports whether a clock can have issued the time. Decoders accept no other time.
func validTime(at clock.Timestamp) bool { return at.Time > 0 && at.Time <= clock.MaxTime }

// after reports whether s wins over o. The later write wins. If the times are equal, a deletion wins. Two values with
// the same time mean that a clock is broken, or that a stored copy has lost the fields that its writer did not know. Then the
// struct with more fields wins, and else the greater encoding, so that replicas still agree.
func (s *stamped[T]) after(o *stamped[T]) bool {
	switch c := s.at.Compare(o.at); {
	case c != 0:
		return c > 0
	case s.dead || o.dead:
		return s.dead && !o.dead
	}
	a, errA := appendValue(nil, s.value, s.form)
	b, errB := appendValue(nil, o.value, o.form)
	if errA != nil || errB != nil || bytes.Equal(a, b) {
		return false
	}
	if x, y := countMembers(a), countMembers(b); x != y && hasStruct(layout(reflect.TypeFor[T]())) {
		return x > y
	}
	return bytes.Compare(a, b) > 0
}

// countMembers returns the number of members of all objects in a JSON text.
func countMembers(text []byte) (n int) {
	quoted := false
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\':
			i++
		case text[i] == '"':
			quoted = !quoted
		case text[i] == ':' && !quoted:
			n++
		}
	}
	return n
}

// append appends time, node, state and value.
func (s *stamped[T]) append(b []byte) ([]byte, error) {
	b = wire.AppendString(wire.AppendUvarint(b, s.at.Time), s.at.Node)
	if s.dead {
		return append(b, 1), nil
	}
	return appendValue(append(b, 0), s.value, s.form)
}

// readStamped reads the output of append, to the end.
func readStamped[T any](r *wire.Reader) (s stamped[T]) {
	s.at.Time, s.at.Node = r.Uvarint(), coterie.NodeID(r.String())
	s.dead = r.Bool()
	switch p := r.Rest(); {
	case r.Err() != nil:
	case !validTime(s.at):
		r.Fail("invalid time %d", s.at.Time)
	case s.dead && len(p) > 0:
		r.Fail("a deleted entry has a value")
	case !s.dead:
		var err error
		if s.value, s.form, err = receive[T](p); err != nil {
			r.Fail("%v", err)
		}
	}
	return s
}

// LWWRegister holds the value with the latest write (Shapiro et al., 2011, Specification 8; Johnson and Thomas, RFC
// 677, 1975). If writes are concurrent, all but one are silently lost. Use MVRegister if no write may be lost.
//
// Take the timestamps from [LWWRegister.NextTime]. Then a write wins over all writes that its replica has seen. A
// [clock.HLC] also works, if you pass each merged timestamp to [clock.HLC.Update].
//
// The zero value holds nothing, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs
// exclusive access.
type LWWRegister[T any] struct{ s stamped[T] }

// Set writes a value with the given timestamp and returns the delta. The delta is empty if the current value is later.
// It ignores times that no clock issues: 0, and times over clock.MaxTime.
func (r *LWWRegister[T]) Set(at clock.Timestamp, value T) (delta LWWRegister[T]) {
	written := stamped[T]{at: at, value: kept(value)}
	if !validTime(at) || !written.after(&r.s) {
		return delta
	}
	r.s = written
	return *r
}

// Get returns the value and the time of its write. The result found is false if there is no value.
func (r LWWRegister[T]) Get() (value T, at clock.Timestamp, found bool) {
	return r.s.value, r.s.at, !r.s.at.IsZero()
}

// Merge merges another replica's state or delta into r.
func (r *LWWRegister[T]) Merge(o LWWRegister[T]) {
	if o.s.after(&r.s) {
		r.s = o.s
	}
}

// Clone returns a copy that shares no memory with r, except memory inside the values.
func (r LWWRegister[T]) Clone() LWWRegister[T] { return r }

// AppendBinary appends the encoding of r. Equal states have equal encodings. It returns an error if a value cannot be
// encoded.
func (r LWWRegister[T]) AppendBinary(b []byte) ([]byte, error) {
	b = appendHead(b, kindLWWRegister)
	if r.s.at.IsZero() {
		return b, nil
	}
	return appendSized(b, r.s.append)
}

// MarshalBinary returns the encoding of r.
func (r LWWRegister[T]) MarshalBinary() ([]byte, error) { return r.AppendBinary(nil) }

// UnmarshalBinary sets r from an encoding. It returns an error for malformed bytes and leaves r unchanged. For a newer
// format it returns a *coterie.FormatError.
func (r *LWWRegister[T]) UnmarshalBinary(b []byte) error {
	in := wire.NewReader(b)
	if err := readHead(&in, kindLWWRegister); err != nil {
		return err
	}
	var read stamped[T]
	if in.Len() > 0 {
		value := wire.NewReader(in.Bytes())
		read = readStamped[T](&value)
		if err := value.Done(); err != nil || read.dead {
			in.Fail("value: %v", err)
		}
	}
	if err := in.Done(); err != nil {
		return decoded(kindLWWRegister, err)
	}
	r.s = read
	return nil
}

// MarshalJSON returns the value, or null if there is none.
func (r LWWRegister[T]) MarshalJSON() ([]byte, error) {
	if r.s.at.IsZero() {
		return []byte("null"), nil
	}
	return json.Marshal(r.s.value)
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (r *LWWRegister[T]) UnmarshalJSON([]byte) error { return wire.RefuseJSON(r) }
