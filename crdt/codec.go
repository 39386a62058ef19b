package crdt

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"sort"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/shared"
	"github.com/coterie-go/coterie/internal/wire"
)

// format is the first byte of every encoding. The second byte is the type, so that a decoder rejects the state of
// another type.
const format = 1

// kind is the second byte of an encoding. The numbers must never change.
type kind byte

const (
	kindGCounter kind = iota + 1
	kindPNCounter
	kindBoundedCounter
	kindGSet
	kindTwoPhaseSet
	kindLWWSet
	kindORSet
	kindRWSet
	kindEWFlag
	kindDWFlag
	kindLWWRegister
	kindMVRegister
	kindLWWMap
	kindORMap
	kindList
	kindCausalCounter
	kindRecord
)

var kindNames = [...]string{
	"?", "grow-only counter", "counter", "bounded counter", "grow-only set", "two-phase set", "last-writer-wins set",
	"observed-remove set", "remove-wins set", "enable-wins flag", "disable-wins flag", "last-writer-wins register",
	"multi-value register", "last-writer-wins map", "observed-remove map", "list", "causal counter", "record",
}

func (k kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", byte(k))
}

func appendHead(b []byte, k kind) []byte { return append(b, format, byte(k)) }

// readHead reads the first two bytes.
func readHead(r *wire.Reader, k kind) error {
	if _, err := r.Format(format, "crdt", k.String()); err != nil {
		return err
	}
	if got := kind(r.Byte()); r.Err() == nil && got != k {
		r.Fail("the encoding has another type: %v", got)
	}
	return nil
}

// decoded wraps the error of a decoder.
func decoded(k kind, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("crdt: %v: %w", k, err)
}

// appendElem appends an element. Strings are encoded as their bytes, and numbers as varints or 8 bytes. Types with a
// BinaryAppender or BinaryMarshaler use that, and all others are encoded as JSON. It returns an error for elements
// that decoding would change.
func appendElem[E any](b []byte, e E) ([]byte, error) {
	switch v := any(&e).(type) {
	case *string:
		return append(b, *v...), nil
	case *[]byte:
		return append(b, *v...), nil
	case *int:
		return wire.AppendVarint(b, int64(*v)), nil
	case *uint64:
		return wire.AppendUvarint(b, *v), nil
	case *struct{}:
		return b, nil
	}
	return appendOther(b, new(e)) // with &e, all cases would allocate
}

// appendOther is the rest of appendElem. It takes a pointer to the element.
func appendOther(b []byte, pointer any) ([]byte, error) {
	e := reflect.ValueOf(pointer).Elem()
	switch v := pointer.(type) {
	case encoding.BinaryAppender:
		whole, err := v.AppendBinary(b)
		if err != nil {
			return b, err
		}
		return whole, checkBinary(whole[len(b):], e)
	case encoding.BinaryMarshaler:
		p, err := v.MarshalBinary()
		if err != nil {
			return b, err
		}
		return append(b, p...), checkBinary(p, e)
	}
	switch e.Kind() {
	case reflect.String:
		return append(b, e.String()...), nil
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return wire.AppendVarint(b, e.Int()), nil
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		return wire.AppendUvarint(b, e.Uint()), nil
	case reflect.Bool:
		return wire.AppendBool(b, e.Bool()), nil
	case reflect.Float32, reflect.Float64:
		if math.IsNaN(e.Float()) {
			return b, errElement
		}
		return wire.AppendUint64(b, math.Float64bits(e.Float())), nil
	default:
		return appendJSON(b, e)
	}
}

var errElement = errors.New("element is out of range for its type")

// readElem is the reverse of appendElem. The element shares no memory with b.
func readElem[E any](b []byte) (e E, err error) {
	switch v := any(&e).(type) {
	case *string:
		*v = string(b)
		return e, nil
	case *[]byte:
		*v = shared.CloneBytes(b)
		return e, nil
	case *struct{}:
		if len(b) > 0 {
			err = errElement
		}
		return e, err
	case *int64:
		r := wire.NewReader(b)
		*v = r.Varint()
		return e, r.Done()
	}
	other := new(E) // with &e, all cases would allocate
	err = readOther(b, other)
	return shared.CloneBytes(*other), err
}

// readOther is the rest of readElem. It takes a pointer to a zero element.
func readOther(b []byte, pointer any) error {
	defer normaliseAt(pointer)
	if decoder, ok := pointer.(encoding.BinaryUnmarshaler); ok {
		// UnmarshalBinary may keep its argument.
		return decoder.UnmarshalBinary(bytes.Clone(b))
	}
	r := wire.NewReader(b)
	switch v := reflect.ValueOf(pointer).Elem(); v.Kind() {
	case reflect.String:
		v.SetString(string(b))
		return nil
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		n := r.Varint()
		if v.OverflowInt(n) {
			return errElement
		}
		v.SetInt(n)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		n := r.Uvarint()
		if v.OverflowUint(n) {
			return errElement
		}
		v.SetUint(n)
	case reflect.Bool:
		v.SetBool(r.Bool())
	case reflect.Float32, reflect.Float64:
		f := math.Float64frombits(r.Uint64())
		if math.IsNaN(f) { // is not equal to itself: no key of a map finds it
			return errElement
		}
		v.SetFloat(f)
	default:
		return json.Unmarshal(b, pointer)
	}
	return r.Done()
}

// appendSized appends the output of f, after its length.
func appendSized(b []byte, f func([]byte) ([]byte, error)) ([]byte, error) {
	start := len(b)
	b, err := f(append(b, 0)) // a length under 128 takes one byte, and is most often so
	if err != nil {
		return b[:start], err
	}
	n := uint64(len(b) - start - 1)
	if n < 0x80 {
		b[start] = byte(n)
		return b, nil
	}
	var length [10]byte
	return slices.Replace(b, start, start+1, wire.AppendUvarint(length[:0], n)...), nil
}

var errDotTwice = errors.New("copies from ORMap.Get were merged, and share an operation; merge the maps instead")

// appendKernel appends the encoding of a kernel. It begins with the context and its length. Then come the replicas
// with live dots, in the order of ids. Each has its id, the number of its dots, and for each dot the gap before it and
// the payload with its length.
func appendKernel[P any](b []byte, k kind, s *kernel[P], enc func([]byte, clock.Dot, P) ([]byte, error)) ([]byte, error) {
	b, err := appendSized(appendHead(b, k), s.context().AppendBinary)
	if err != nil {
		return b, err
	}
	lanes := s.lanes()
	b = wire.AppendUvarint(b, uint64(len(lanes)))
	for _, l := range lanes {
		n := 0
		for _, chunk := range l.chunks {
			n += len(chunk)
		}
		b = wire.AppendUvarint(wire.AppendString(b, l.id), uint64(n))
		last := uint64(0)
		for _, chunk := range l.chunks {
			for i := range chunk {
				if chunk[i].seq == last {
					return b, decoded(k, errDotTwice)
				}
				b = wire.AppendUvarint(b, chunk[i].seq-last-1)
				last = chunk[i].seq
				d := clock.Dot{Node: l.id, Seq: last}
				if b, err = appendSized(b, func(b []byte) ([]byte, error) { return enc(b, d, chunk[i].payload) }); err != nil {
					return b, decoded(k, err)
				}
			}
		}
	}
	return b, nil
}

// lanes returns the replicas with live dots, in the order of ids.
func (k *kernel[P]) lanes() []*lane[P] {
	lanes := make([]*lane[P], 0, len(k.live))
	for l := range k.live {
		if len(k.live[l].chunks) > 0 {
			lanes = append(lanes, &k.live[l])
		}
	}
	if len(lanes) > 1 { // slices.SortFunc would add a whole sort to the program for each type of element
		sort.Slice(lanes, func(i, j int) bool { return lanes[i].id < lanes[j].id })
	}
	return lanes
}

// readKernel is the reverse of appendKernel.
func readKernel[P any](b []byte, k kind, dec func([]byte) (P, form, error)) (s kernel[P], err error) {
	r := wire.NewReader(b)
	if err := readHead(&r, k); err != nil {
		return s, err
	}
	if p := r.Bytes(); r.Err() == nil {
		if err := s.seen.UnmarshalBinary(p); err != nil {
			return s, decoded(k, err)
		}
	}
	for range r.Count(4) {
		id := coterie.NodeID(r.String())
		n := r.Count(2)
		switch {
		case r.Err() != nil:
		case n == 0:
			r.Fail("replica %q has no dots", id)
		case len(s.live) > 0 && id <= s.live[len(s.live)-1].id:
			r.Fail("id %q out of order", id)
		}
		if r.Err() != nil {
			break
		}
		s.laneOf(id)
		readLane(&r, &s, n, dec)
	}
	if err := r.Done(); err != nil {
		return kernel[P]{}, decoded(k, err)
	}
	return s, nil
}

// readLane reads the n live dots of the last lane.
func readLane[P any](r *wire.Reader, s *kernel[P], n int, dec func([]byte) (P, form, error)) {
	l := &s.live[len(s.live)-1]
	last := uint64(0)
	for range n {
		seq := last + r.Uvarint() + 1
		p := r.Bytes()
		switch {
		case r.Err() != nil:
			return
		case seq <= last || !s.seen.Contains(clock.Dot{Node: l.id, Seq: seq}):
			r.Fail("dot %d of %q out of order or not in the context", seq, l.id)
			return
		}
		payload, f, err := dec(p)
		if err != nil {
			r.Fail("%v", err)
			return
		}
		last = seq
		l.insert(seq, payload)
		s.forms.set(clock.Dot{Node: l.id, Seq: seq}, f)
	}
}
