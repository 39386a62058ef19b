package wire

import (
	"encoding"
	"errors"
	"fmt"
	"strings"
)

// RefuseJSON returns the error of an UnmarshalJSON for a type whose JSON lacks a part of its state. Without that method,
// encoding/json would leave the value empty and report success. v is the receiver.
func RefuseJSON(v any) error {
	remedy := "store or send the values from which you make it"
	switch v.(type) {
	case encoding.BinaryMarshaler:
		remedy = "wrap it in a coterie.Stored"
	case encoding.BinaryUnmarshaler:
		remedy = "put its binary encoding into a field of type []byte, and call UnmarshalBinary"
	}
	return fmt.Errorf("%w: JSON does not hold the whole state of a %T; %s", errors.ErrUnsupported, v, remedy)
}

// SkipJSON is the UnmarshalJSON of a type that a program builds again from other data, such as a ring from its nodes. It accepts
// null and the empty object, which encoding/json writes for the type, so that the fields beside v load.
//
// It fits only a type whose zero value cannot be used. Otherwise a program could take the zero value for the saved one.
func SkipJSON(v any, text []byte) error {
	switch strings.Join(strings.Fields(string(text)), "") {
	case "{}", "null":
		return nil
	}
	return RefuseJSON(v)
}
