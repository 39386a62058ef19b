package shared

import (
	"bytes"
	"reflect"
)

// CloneBytes returns a copy of a value whose type is a slice of bytes, such as json.RawMessage. Other values are not
// copied. A generic container calls it for each value that it keeps, because callers reuse their buffers. It also calls [Clip].
func CloneBytes[T any](value T) T {
	if t := reflect.TypeFor[T](); t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 {
		value = cloneBytes(value)
	}
	return Clip(value)
}

// cloneBytes is a separate function because its argument may escape.
func cloneBytes[T any](value T) T {
	v := reflect.ValueOf(&value).Elem()
	v.SetBytes(bytes.Clone(v.Bytes()))
	return value
}

// Clip returns a value whose type is a slice without its spare capacity. It returns other values unchanged. A generic
// container calls it for each value that its readers share. Otherwise the appends of two readers would overwrite each other.
func Clip[T any](value T) T {
	if reflect.TypeFor[T]().Kind() == reflect.Slice {
		v := reflect.ValueOf(&value).Elem()
		v.SetCap(v.Len())
	}
	return value
}
