package coterie

import (
	"bytes"
	"database/sql/driver"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/coterie-go/coterie/internal/roundtrip"
)

// Stored makes a clock, a CRDT or a quorum system a field of a JSON document, or a column of database/sql. The value comes back
// whole, with all data that a merge needs. Without Stored, the JSON of most CRDTs only shows their elements.
//
//	var cart coterie.Stored[crdt.ORSet[string]]
//	err := tx.QueryRow("SELECT items FROM carts WHERE id = $1 FOR UPDATE", id).Scan(&cart)
//	cart.V.Merge(delta)
//	_, err = tx.Exec("UPDATE carts SET items = $1 WHERE id = $2", cart, id)
//
// The column must hold bytes: BYTEA or BLOB. A type with MarshalBinary and UnmarshalBinary is stored in that encoding, which is
// a base64 string in JSON. Each other type is stored as its own JSON. A value that would not come back whole gives an error
// when it is written. So wrap each CRDT by itself, and not the struct around it. Of a clock.HLC, store the result of Last.
//
// Two changes of JSON give no error: a number in an interface comes back as a float64, and an empty slice or map may come back as nil.
// Stored cannot see the details that a type's own JSON encoding drops.
//
// Use a pointer for a type that must not be copied: Stored[*clock.Lamport], Stored[*text.Text]. A nil pointer is NULL, and NULL
// reads as the zero T. Reading replaces V and does not merge. After an error V is as it was.
//
// With GORM, tag the field `gorm:"type:bytes"`, which gives BYTEA in PostgreSQL and LONGBLOB in MySQL. Without a type tag, GORM
// rejects the field if T is a pointer. The file examples/databases/recipes/recipes.go has recipes for GORM and sqlx.
type Stored[T any] struct{ V T }

// Value implements [driver.Valuer].
func (s Stored[T]) Value() (driver.Value, error) {
	b, err := encodeStored(reflect.ValueOf(&s.V), false)
	if err != nil || b == nil {
		return nil, err
	}
	return b, nil
}

// Scan implements [database/sql.Scanner].
func (s *Stored[T]) Scan(column any) error {
	switch column := column.(type) {
	case nil:
		*s = Stored[T]{}
		return nil
	case []byte: // the driver uses this memory again
		return decodeStored(reflect.ValueOf(&s.V), bytes.Clone(column), false)
	case string:
		return decodeStored(reflect.ValueOf(&s.V), []byte(column), false)
	}
	return fmt.Errorf("coterie: a stored %v needs a column of bytes, not %T", reflect.TypeFor[T](), column)
}

// MarshalJSON returns the whole state of V.
func (s Stored[T]) MarshalJSON() ([]byte, error) {
	text, err := encodeStored(reflect.ValueOf(&s.V), true)
	if err == nil && text == nil {
		return []byte("null"), nil
	}
	return text, err
}

// UnmarshalJSON sets V from the result of MarshalJSON.
func (s *Stored[T]) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return s.Scan(nil)
	}
	return decodeStored(reflect.ValueOf(&s.V), text, true)
}

type binaryCodec interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// encodeStored encodes the value behind a pointer. The result is nil if that value is a nil pointer.
func encodeStored(from reflect.Value, asJSON bool) (b []byte, err error) {
	if from.Elem().Kind() == reflect.Pointer {
		from = from.Elem()
	}
	if from.IsNil() {
		return nil, nil
	}
	if err := rejectEmbeddedPointer(from.Type().Elem()); err != nil {
		return nil, err
	}
	codec, binary := reflect.TypeAssert[binaryCodec](from)
	if binary {
		b, err = codec.MarshalBinary()
	} else {
		b, err = json.Marshal(from.Interface())
	}
	if err == nil && (!binary || roundtrip.Checker{Strict: true}.EmbedsEncoder(from.Type().Elem())) {
		err = checkStored(from, b)
	}
	if err == nil && binary && asJSON {
		return json.Marshal(b)
	}
	return b, err
}

// checkStored rejects a value that does not come back from b. An error of the later read would come after the loss.
func checkStored(from reflect.Value, b []byte) error {
	back := reflect.New(from.Type().Elem())
	err := unmarshalStored(back.Interface(), b, false)
	if err == nil {
		err = roundtrip.Checker{Strict: true}.Check(from.Elem(), back.Elem())
	}
	if err != nil {
		return fmt.Errorf("coterie: %w: this %v cannot be stored whole: %w", errors.ErrUnsupported, from.Type().Elem(), err)
	}
	return nil
}

// decodeStored replaces the value behind a pointer. It decodes into new memory, because a copy of the old value may be in use.
func decodeStored(to reflect.Value, b []byte, asJSON bool) error {
	t := to.Type().Elem()
	into := reflect.New(t)
	result := into.Elem()
	if t.Kind() == reflect.Pointer {
		into = reflect.New(t.Elem())
		result.Set(into)
	}
	if err := unmarshalStored(into.Interface(), b, asJSON); err != nil {
		return fmt.Errorf("coterie: stored %v: %w", t, err)
	}
	to.Elem().Set(result)
	return nil
}

func unmarshalStored(into any, b []byte, asJSON bool) error {
	if err := rejectEmbeddedPointer(reflect.TypeOf(into).Elem()); err != nil {
		return err
	}
	codec, binary := into.(binaryCodec)
	switch {
	case !binary:
		return json.Unmarshal(b, into)
	case !asJSON:
		return codec.UnmarshalBinary(b)
	}
	var encoded []byte
	if !bytes.HasPrefix(b, []byte(`"`)) || json.Unmarshal(b, &encoded) != nil {
		return fmt.Errorf("the JSON %.40q is no base64 string; the writer must use Stored too", b)
	}
	return codec.UnmarshalBinary(encoded)
}

// rejectEmbeddedPointer prevents a panic: in a new struct, the promoted decoder of such a field would run on nil.
func rejectEmbeddedPointer(t reflect.Type) error {
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		if f.Anonymous && f.Type.Kind() == reflect.Pointer {
			return fmt.Errorf("coterie: %w: %v embeds a pointer; store the %v by itself", errors.ErrUnsupported, t, f.Type)
		}
	}
	return nil
}
