package shared

import (
	"bytes"
	"reflect"
	"slices"
)

// CloneBytes returns a copy of a value whose type is a slice of bytes, such as json.RawMessage. It returns other values
// unchanged. A generic container calls it for each value that it keeps, because callers reuse their buffers.
func CloneBytes[T any](value T) T {
	if t := reflect.TypeFor[T](); t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 {
		return cloneBytes(value)
	}
	return value
}

// cloneBytes is a separate function because its argument may escape.
func cloneBytes[T any](value T) T {
	v := reflect.ValueOf(&value).Elem()
	v.SetBytes(slices.Clip(bytes.Clone(v.Bytes()))) // readers share the copy, and may append to it
	return value
}
