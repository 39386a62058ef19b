package wire

import (
	"encoding"
	"errors"
	"fmt"
)

// RefuseJSON returns the error of an UnmarshalJSON for a type whose JSON lacks a part of its state. Without that method,
// encoding/json would leave the value empty and report success. v is the receiver.
func RefuseJSON(v any) error {
	remedy := "store or send the values from which you make it"
	if _, ok := v.(encoding.BinaryUnmarshaler); ok {
		remedy = "put its binary encoding into a field of type []byte, and call UnmarshalBinary"
	}
	return fmt.Errorf("%w: JSON does not hold the whole state of a %T; %s", errors.ErrUnsupported, v, remedy)
}
