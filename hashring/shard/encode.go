package shard

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const format = 1

// MarshalBinary encodes the map.
func (m *Map) MarshalBinary() ([]byte, error) { return encode('M', m.list, m.Shards()), m.Follows(nil) }

// UnmarshalBinary decodes into a zero Map. A newer format gives a [*coterie.FormatError].
func (m *Map) UnmarshalBinary(data []byte) error {
	if m.table != nil {
		return errors.New("shard: a Map is immutable: decode into a new one")
	}
	return decode('M', data, m.fill)
}

// MarshalBinary encodes the error for a response.
func (e *StaleError) MarshalBinary() ([]byte, error) { return encode('E', e.Behind, e.Shards), nil }

// UnmarshalBinary decodes the error. A newer format gives a [*coterie.FormatError].
func (e *StaleError) UnmarshalBinary(data []byte) error {
	return decode('E', data, func(behind bool, shards []Shard) error { *e = StaleError{shards, behind}; return nil })
}

// MarshalJSON returns the binary form in base64, because JSON would alter bounds that are not UTF-8.
func (m *Map) MarshalJSON() ([]byte, error) { return json.Marshal(encode('M', m.list, m.Shards())) }

// UnmarshalJSON decodes the result of MarshalJSON into a zero Map.
func (m *Map) UnmarshalJSON(text []byte) error { return fromJSON(text, m.UnmarshalBinary) }

// MarshalJSON returns the binary form in base64.
func (e *StaleError) MarshalJSON() ([]byte, error) {
	return json.Marshal(encode('E', e.Behind, e.Shards))
}

// UnmarshalJSON decodes the result of MarshalJSON.
func (e *StaleError) UnmarshalJSON(text []byte) error { return fromJSON(text, e.UnmarshalBinary) }

func fromJSON(text []byte, unmarshal func([]byte) error) error {
	var data []byte
	if err := json.Unmarshal(text, &data); err != nil {
		return fmt.Errorf("shard: %w", err)
	}
	return unmarshal(data)
}

func encode(kind byte, flag bool, shards []Shard) []byte {
	var store uint64
	if len(shards) > 0 {
		store = shards[0].Store
	}
	b := wire.AppendUvarint(wire.AppendUint64(wire.AppendBool([]byte{format, kind}, flag), store), uint64(len(shards)))
	for _, s := range shards {
		b = wire.AppendUvarint(wire.AppendUvarint(b, uint64(s.ID)), s.Epoch)
		b = wire.AppendString(wire.AppendString(b, s.Start), s.End)
		b = appendList(appendList(b, s.Values), s.Except)
		b = append(wire.AppendUvarint(appendList(appendList(b, s.Owners), s.Targets), s.Move), byte(s.State))
	}
	return b
}

func decode(kind byte, data []byte, use func(flag bool, shards []Shard) error) error {
	r := wire.NewReader(data)
	if _, err := r.Format(format, "shard map"); err != nil {
		return err
	}
	if got := r.Byte(); got != kind {
		r.Fail("kind %q, not %q", got, kind)
	}
	flag, store, shards := r.Bool(), r.Uint64(), make([]Shard, r.Count(10))
	for i := range shards {
		shards[i] = Shard{
			Ref{store, ID(r.Uvarint()), r.Uvarint()}, r.String(), r.String(), readList[string](&r), readList[string](&r),
			readList[coterie.NodeID](&r), readList[coterie.NodeID](&r), r.Uvarint(), State(r.Byte()),
		}
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("shard: %w", err)
	}
	return use(flag, shards)
}

func appendList[S ~string](b []byte, list []S) []byte {
	b = wire.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = wire.AppendString(b, s)
	}
	return b
}

func readList[S ~string](r *wire.Reader) (list []S) {
	for range r.Count(1) {
		list = append(list, S(r.String()))
	}
	return list
}
