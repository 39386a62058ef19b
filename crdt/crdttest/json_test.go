package crdttest

import (
	"encoding/json"
	"errors"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// bits is a set of eight elements. It loses them in encoding/json, where its author never sends it.
type bits struct{ set byte }

func (s *bits) Merge(other bits)                      { s.set |= other.set }
func (s *bits) Clone() bits                           { return *s }
func (s *bits) AppendBinary(b []byte) ([]byte, error) { return append(b, s.set), nil }

func (s *bits) UnmarshalBinary(b []byte) error {
	if len(b) != 1 {
		return errors.New("not one byte")
	}
	s.set = b[0]
	return nil
}

func TestTypeWithoutJSONPasses(t *testing.T) {
	add := func(s *bits, _ coterie.NodeID, element int) bits {
		s.set |= 1 << (element % 8)
		return *s
	}
	Run(t, Suite[bits]{Ops: []Op[bits]{{Name: "add", Do: add}}, Value: func(s bits) any { return s.set }})
}

func TestOnlyAnOwnUnmarshalJSONIsChecked(t *testing.T) {
	require.True(t, decodesJSON(reflect.TypeFor[json.RawMessage]()))
	require.False(t, decodesJSON(reflect.TypeFor[struct{ json.RawMessage }]()))
	require.False(t, decodesJSON(reflect.TypeFor[struct{ *json.RawMessage }]()))
}
