package crdttest

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"
)

// repeats is the number of equal results after which a function counts as deterministic. A map with two keys keeps its
// order in seven of eight loops, so it passes with a chance below 1 in 10^17.
const repeats = 300

// valuesDiffer reports whether two states certainly have different values.
func (s subject) valuesDiffer(a, b state) bool {
	if reflect.DeepEqual(s.Value(a), s.Value(b)) {
		return false
	}
	return fingerprinter{}.alwaysDiffer(func() (any, any) { return s.Value(a), s.Value(b) })
}

// fingerprinter hashes the content of a value. Unlike reflect.DeepEqual, it ignores differences that a right encoding may cause:
//   - nil against empty, and one NaN against another;
//   - the zone and the monotonic reading of a time;
//   - the type of a number in an interface.
type fingerprinter struct {
	anyOrder    bool // ignore the order of the elements of a slice, and of the bytes of a string
	skipPrivate bool // ignore unexported pointers, which lead to internals such as the shape of a tree

	seen map[reference]uint64 // the hashes of maps and pointers, so that cycles end
}

type reference struct {
	address uintptr
	of      reflect.Type
}

// alwaysDiffer reports whether each call of sample returns the same two different values. A value that varies, as in map
// order, proves nothing.
func (f fingerprinter) alwaysDiffer(sample func() (a, b any)) bool {
	a, b := sample()
	x, y := f.of(a), f.of(b)
	if x == y {
		return false
	}
	for range repeats {
		if a, b := sample(); f.of(a) != x || f.of(b) != y {
			return false
		}
	}
	return true
}

func (f fingerprinter) of(value any) uint64 {
	f.seen = map[reference]uint64{}
	return f.hash(reflect.ValueOf(value))
}

func (f fingerprinter) hash(v reflect.Value) uint64 {
	switch v.Kind() {
	case reflect.Invalid, reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return combine(nil)
	case reflect.Interface:
		return f.hash(v.Elem())
	case reflect.Pointer, reflect.Map:
		return f.hashReference(v)
	case reflect.Struct:
		return f.hashStruct(v)
	case reflect.String:
		return f.hash(reflect.ValueOf([]byte(v.String())))
	case reflect.Slice, reflect.Array:
		var elements []uint64
		for i := range v.Len() {
			elements = append(elements, f.hash(v.Index(i)))
		}
		if f.anyOrder {
			slices.Sort(elements)
		}
		return combine(elements)
	default:
		return xxhash.Sum64String(scalar(v))
	}
}

func (f fingerprinter) hashReference(v reflect.Value) uint64 {
	ref := reference{v.Pointer(), v.Type()}
	if hash, ok := f.seen[ref]; ok {
		return hash
	}
	f.seen[ref] = 0
	if v.Kind() == reflect.Pointer {
		f.seen[ref] = f.hash(v.Elem())
		return f.seen[ref]
	}
	var entries []uint64
	for key, value := range v.Seq2() {
		entries = append(entries, combine([]uint64{f.hash(key), f.hash(value)}))
	}
	slices.Sort(entries)
	f.seen[ref] = combine(entries)
	return f.seen[ref]
}

func (f fingerprinter) hashStruct(v reflect.Value) uint64 {
	if t, ok := reflect.TypeAssert[time.Time](v); ok {
		return xxhash.Sum64String(t.UTC().String())
	}
	// Package reflect hands out a time in an unexported field only through its address, and a copy has one.
	addressable := reflect.New(v.Type()).Elem()
	addressable.Set(v)
	var fields []uint64
	for field, value := range addressable.Fields() {
		if f.skipPrivate && !field.IsExported() && value.Kind() == reflect.Pointer {
			continue
		}
		fields = append(fields, f.hash(reflect.NewAt(field.Type, value.Addr().UnsafePointer()).Elem()))
	}
	return combine(fields)
}

// scalar returns the text of a number or a bool, without a call of its String method.
func scalar(v reflect.Value) string {
	switch {
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10)
	case v.CanFloat():
		return strconv.FormatFloat(v.Float()+0, 'f', -1, 64) // the sum turns -0 into 0
	default:
		return fmt.Sprintf("%#v", v)
	}
}

func combine(hashes []uint64) uint64 {
	var b []byte
	for _, hash := range hashes {
		b = binary.BigEndian.AppendUint64(b, hash)
	}
	return xxhash.Sum64(b)
}
