package crdt

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/roundtrip"
	"github.com/coterie-go/coterie/internal/shared"
)

// Other replicas get an element as bytes, and compare it or use it as a key. So decoding must give back an equal
// element. The function normal ensures this for times and zeros. The function appendElem returns an error for all other
// elements that decoding would change.

// normal returns e with each time.Time in UTC and without its monotonic reading, and -0 as 0.
func normal[E any](e E) E {
	switch any(&e).(type) {
	case *string, *[]byte, *int, *int64, *uint64, *struct{}, *coterie.NodeID:
		return e
	}
	return normalised(e)
}

// kept returns a written value as a register, map or list stores it.
func kept[T any](value T) T { return shared.CloneBytes(normal(value)) }

// normalised is a separate function because e escapes here.
func normalised[E any](e E) E {
	normaliseAt(&e)
	return e
}

// withTimes stores for each struct or array type whether normalise may change a value of it.
var withTimes sync.Map

var timeType = reflect.TypeFor[time.Time]()

func hasTimes(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Float32, reflect.Float64:
		return true
	case reflect.Array, reflect.Struct:
	default:
		return false
	}
	if has, found := withTimes.Load(t); found {
		return has.(bool)
	}
	has := t == timeType
	if t.Kind() == reflect.Array {
		has = hasTimes(t.Elem())
	} else {
		for i := 0; i < t.NumField() && !has; i++ {
			has = t.Field(i).IsExported() && hasTimes(t.Field(i).Type)
		}
	}
	withTimes.Store(t, has)
	return has
}

// normaliseAt is normal for the element behind a pointer.
func normaliseAt(pointer any) {
	if v := reflect.ValueOf(pointer).Elem(); hasTimes(v.Type()) {
		normalise(v)
	}
}

func normalise(v reflect.Value) {
	switch v.Kind() {
	case reflect.Float32, reflect.Float64:
		if v.Float() == 0 {
			v.SetFloat(0)
		}
	case reflect.Array:
		for i := range v.Len() {
			normalise(v.Index(i))
		}
	case reflect.Struct:
		if t, ok := reflect.TypeAssert[*time.Time](v.Addr()); ok {
			*t = t.Round(0).UTC()
			return
		}
		for _, f := range v.Fields() {
			if f.CanSet() && hasTimes(f.Type()) {
				normalise(f)
			}
		}
	default: // has no time and no sign of zero
	}
}

// appendKey is appendValue for elements of sets and keys of maps, which are compared by ==.
func appendKey[E comparable](b []byte, e E, f form) ([]byte, error) {
	if f != ownForm {
		return f.append(b), nil
	}
	switch any(&e).(type) {
	case *string, *int, *uint64: // the usual keys need no reflection
		return appendElem(b, e)
	}
	start := len(b)
	b, err := appendElem(b, e)
	if err != nil || basic(reflect.TypeFor[E]()) {
		return b, err
	}
	back, err := readElem[E](b[start:])
	if err == nil && back != e {
		err = fmt.Errorf("element of type %T: decoding would produce a different element", e)
	}
	return b, err
}

// basic reports whether every value of a type survives its encoding unchanged.
func basic(t reflect.Type) bool {
	return t == timeType || t.Kind() < reflect.Array || t.Kind() == reflect.String || (t.Kind() == reflect.Struct && t.NumField() == 0)
}

// appendJSON appends an element as JSON. It returns an error if a part of the element would be lost.
func appendJSON(b []byte, e reflect.Value) ([]byte, error) {
	p, err := json.Marshal(e.Interface())
	if err != nil {
		return b, fmt.Errorf("element of type %T: %w", e.Interface(), err)
	}
	back := reflect.New(e.Type())
	if err := json.Unmarshal(p, back.Interface()); err != nil {
		return b, fmt.Errorf("element of type %T: %w", e.Interface(), err)
	}
	if err := checkUnchanged(e, back.Elem()); err != nil {
		return b, err
	}
	return append(b, p...), nil
}

// checkBinary returns an error if b, the element's own binary encoding, may come from an embedded field and loses
// other fields.
func checkBinary(b []byte, e reflect.Value) error {
	t := e.Type()
	embedsText := roundtrip.Checker{}.EmbedsEncoder(t)
	if !embedsText && !inheritsBinary(t) {
		return nil
	}
	back := reflect.New(t)
	if err := readOther(b, back.Interface()); err != nil {
		return fmt.Errorf("element of type %T: %w", e.Interface(), err)
	}
	if embedsText {
		return checkUnchanged(e, back.Elem())
	}
	if name := lostField(e, back.Elem()); name != "" {
		return fmt.Errorf("element of type %T: decoding would change %s", e.Interface(), name)
	}
	return nil
}

// lostField returns an exported field that an inherited encoding has left out. Other fields may be caches.
func lostField(sent, back reflect.Value) string {
	if !sent.IsValid() || !back.IsValid() || !inheritsBinary(sent.Type()) {
		return ""
	}
	for i := range sent.NumField() {
		f, a, b := sent.Type().Field(i), sent.Field(i), back.Field(i)
		if f.Anonymous && encodesBinary(f.Type) {
			if name := lostField(reflect.Indirect(a), reflect.Indirect(b)); name != "" {
				return name
			}
		} else if f.IsExported() && f.Tag.Get("json") != "-" && !a.IsZero() && b.IsZero() {
			return f.Name
		}
	}
	return ""
}

func encodesBinary(t reflect.Type) bool {
	decoder := reflect.TypeFor[encoding.BinaryUnmarshaler]()
	return t.Implements(decoder) || reflect.PointerTo(t).Implements(decoder)
}

func embedsField(t reflect.Type) bool {
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if t.Field(i).Anonymous {
			return true
		}
	}
	return false
}

// inheritsBinary reports whether a struct is encoded by the promoted method of a field. A type with its
// own method may leave out fields on purpose. Reflection lists both kinds of method alike, but a promoted method has no source.
func inheritsBinary(t reflect.Type) bool {
	if !embedsField(t) {
		return false
	}
	appends := reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.BinaryAppender]())
	for _, receiver := range []reflect.Type{t, reflect.PointerTo(t)} {
		// With a name that is no constant, the linker would keep all methods of the program.
		method, found := receiver.MethodByName("MarshalBinary")
		if appends {
			method, found = receiver.MethodByName("AppendBinary")
		}
		if found {
			code := method.Func.Pointer()
			f := runtime.FuncForPC(code)
			if f == nil {
				return false
			}
			file, _ := f.FileLine(code)
			return file == "<autogenerated>"
		}
	}
	return false
}

// checkUnchanged returns an error that names the first difference between an element and its decoded form.
func checkUnchanged(e, back reflect.Value) error {
	if err := (roundtrip.Checker{}).Check(e, back); err != nil {
		return fmt.Errorf("element of type %T: %w", e.Interface(), err)
	}
	return nil
}
