package consistency

import (
	"encoding/json"
	"reflect"
	"strings"
	"unicode/utf8"
)

// JSON holds text, and encoding/json replaces invalid UTF-8. In version 2 of the format a byte b of invalid text
// stands as the character U+10FE00 + b, of a private use area. Real characters of that range are written byte by byte
// too, so that nothing is ambiguous.
const byteBase = 0x10fe00

func standsForByte(r rune) bool { return r >= byteBase+utf8.RuneSelf && r <= byteBase+0xff }

// keepBytes returns a string as valid text.
func keepBytes(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, standsForByte) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if r != utf8.RuneError && !standsForByte(r) || r == utf8.RuneError && size > 1 {
			b.WriteString(s[:size])
		} else {
			for _, c := range []byte(s[:size]) {
				b.WriteRune(byteBase + rune(c))
			}
		}
		s = s[size:]
	}
	return b.String()
}

// restoreBytes undoes keepBytes.
func restoreBytes(s string) string {
	if !strings.ContainsFunc(s, standsForByte) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if standsForByte(r) {
			b.WriteByte(byte(r - byteBase))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// mapStrings returns a value with f applied to every string that encoding/json would write by itself. It leaves the
// value as it is.
func mapStrings[T any](value T, f func(string) string) T {
	v := reflect.ValueOf(&value).Elem()
	v.Set(mapValue(v, f))
	return value
}

var marshaler = reflect.TypeFor[json.Marshaler]()

func mapValue(v reflect.Value, f func(string) string) reflect.Value {
	t := v.Type()
	if t.Implements(marshaler) || reflect.PointerTo(t).Implements(marshaler) {
		return v
	}
	out := reflect.New(t).Elem()
	out.Set(v)
	switch t.Kind() {
	case reflect.String:
		out.SetString(f(v.String()))
	case reflect.Struct:
		mapFields(out, f)
	case reflect.Slice:
		if v.IsNil() || t.Elem().Kind() == reflect.Uint8 {
			return v
		}
		out.Set(reflect.MakeSlice(t, v.Len(), v.Len()))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			out.Index(i).Set(mapValue(v.Index(i), f))
		}
	case reflect.Map:
		if v.IsNil() {
			return v
		}
		out.Set(reflect.MakeMapWithSize(t, v.Len()))
		for key, elem := range v.Seq2() {
			out.SetMapIndex(mapValue(key, f), mapValue(elem, f))
		}
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return v
		}
		inner := mapValue(v.Elem(), f)
		if t.Kind() == reflect.Pointer {
			out.Set(reflect.New(t.Elem()))
			out.Elem().Set(inner)
		} else {
			out.Set(inner)
		}
	default:
	}
	return out
}

// mapFields changes the fields of a struct that encoding/json writes.
func mapFields(v reflect.Value, f func(string) string) {
	for i := range v.NumField() {
		switch field := v.Type().Field(i); {
		case field.Tag.Get("json") == "-": // it may be part of a cycle
		case field.IsExported():
			v.Field(i).Set(mapValue(v.Field(i), f))
		case field.Anonymous && field.Type.Kind() == reflect.Struct:
			mapFields(v.Field(i), f)
		}
	}
}
