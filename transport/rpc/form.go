package rpc

import (
	"encoding"
	"encoding/json"
	"reflect"
	"sync"

	"github.com/coterie-go/coterie/internal/roundtrip"
)

// form says how Auto encodes a type that the other side may declare differently. Auto sends string and []byte as they
// are, but named types and pointers as JSON. If only one side used a named type or a pointer, the other side would read
// another value. A client therefore tells the server its forms, and the server adapts. The form 0 needs no adapting.
type form uint8

// The forms of strings and byte slices.
const (
	formRaw        form = 1
	formJSONString form = 2
	formJSONBytes  form = 3
)

// The forms of a type that has two encodings, and of a pointer to it. Their two low bits are 0, which tells them
// from the forms of strings and byte slices.
const (
	formValue   form = 1 << 2
	formPointer form = 2 << 2
)

// differentTexts reports whether two forms are different forms of strings or byte slices.
func differentTexts(a, b form) bool { return a != b && a&3 != 0 && b&3 != 0 }

// valueAndPointer reports whether one form is formValue and the other formPointer.
func valueAndPointer(a, b form) bool {
	return a == formValue && b == formPointer || a == formPointer && b == formValue
}

// forms are how a client encodes requests, and how it decodes responses.
type forms struct{ sent, wanted form }

// encode puts the two low bits of both forms first, and then their two high bits.
func (f forms) encode() uint64 {
	sent, wanted := uint64(f.sent), uint64(f.wanted)
	return sent&3 | wanted&3<<2 | sent>>2<<4 | wanted>>2<<6
}

func decodeForms(v uint64) forms {
	return forms{sent: form(v&3 | v>>4&3<<2), wanted: form(v>>2&3 | v>>6&3<<2)}
}

func formsOf[Req, Resp any](codec Codec) forms { return forms{formOf[Req](codec), formOf[Resp](codec)} }

// formOf returns the form of the values of a type, or 0 if they have none of these forms.
func formOf[T any](codec Codec) form {
	if _, ok := codec.(auto); !ok {
		return 0
	}
	switch any((*T)(nil)).(type) {
	case *[]byte, *string:
		return formRaw
	}
	return formOfNamed(reflect.TypeFor[T]())
}

// namedForms has the forms of types that were used, by reflect.Type.
var namedForms sync.Map

func formOfNamed(t reflect.Type) form {
	if f, ok := namedForms.Load(t); ok {
		return f.(form)
	}
	f := form(0)
	switch {
	case hasTwoEncodings(t):
		f = formValue
	case t.Kind() == reflect.Pointer && hasTwoEncodings(t.Elem()):
		f = formPointer
	case marshalsItself(t):
	case t.Kind() == reflect.String:
		f = formJSONString
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 && !marshalsItself(t.Elem()):
		f = formJSONBytes
	}
	namedForms.Store(t, f)
	return f
}

func marshalsItself(t reflect.Type) bool {
	return roundtrip.EncodesItself(t) || has[json.Unmarshaler](t) || has[encoding.TextUnmarshaler](t) || has[encoding.BinaryUnmarshaler](t)
}

// decodeFrom decodes a value that the other side encoded in a form.
func decodeFrom[T any](codec Codec, data []byte, from form) (T, error) {
	switch own := formOf[T](codec); {
	case differentTexts(from, own):
		return convert[T](data, from)
	case valueAndPointer(from, own) && needsAdapting[T]():
		return decodeAcross[T](data, from)
	}
	return decode[T](codec, data)
}

// convert decodes a string or byte slice that has another form than T.
func convert[T any](data []byte, from form) (v T, err error) {
	switch from {
	case formJSONString:
		var s string
		err = json.Unmarshal(data, &s)
		data = []byte(s)
	case formJSONBytes:
		var b []byte
		err = json.Unmarshal(data, &b)
		data = b
	default: // formRaw
	}
	if err != nil {
		return v, err
	}
	if to := reflect.ValueOf(&v).Elem(); to.Kind() == reflect.String {
		to.SetString(string(data))
	} else {
		to.SetBytes(data)
	}
	return v, nil
}

// encodeTo encodes a value in the form that the other side wants.
func encodeTo[T any](codec Codec, buf []byte, v T, to form) ([]byte, error) {
	switch own := formOf[T](codec); {
	case differentTexts(to, own):
		return appendAs(buf, v, to)
	case valueAndPointer(to, own) && needsAdapting[T]():
		return encodeAcross(buf, v, to)
	}
	return encode(codec, buf, v)
}

// appendAs encodes a string or byte slice in a form that differs from the usual form of T.
func appendAs[T any](buf []byte, v T, to form) ([]byte, error) {
	var data []byte
	if from := reflect.ValueOf(&v).Elem(); from.Kind() == reflect.String {
		data = []byte(from.String())
	} else {
		data = from.Bytes()
	}
	switch to {
	case formJSONString:
		return JSON.Append(buf, string(data))
	case formJSONBytes:
		return JSON.Append(buf, data)
	default: // formRaw
	}
	return append(buf, data...), nil
}
