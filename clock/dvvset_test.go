package clock

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Clients that write by turns without reading in between multiply the siblings of a plain version vector with server
// ids; with one set entry per server just the last values of each remain.
func TestDVVSetSiblingsDoNotExplode(t *testing.T) {
	var s DVVSet[string]
	var mine, yours Vector
	for range 100 {
		s.Write("server", mine, "mine")
		mine = s.Context()
		s.Write("server", yours, "yours")
		yours = s.Context()
		require.LessOrEqual(t, s.Len(), 2)
	}
}

// A client may send any context that decodes. One at the end of the numbers made the next write's encoding one that no
// replica decodes, and the write after 2^63 more begin again at 0.
func TestDVVSetAfterAContextThatWasMadeUp(t *testing.T) {
	for _, n := range []uint64{MaxTime - 1, MaxTime / 2, math.MaxUint64} {
		var s, got DVVSet[string]
		s.Write("a", Vector{}, "old")
		for range 3 {
			s.Write("a", VectorOf(counts{"a": n, "b": n}), "x")
			s.Write("b", s.Context(), "new")
			require.Equal(t, []string{"new"}, s.Values(), "an honest client still replaces what it has seen")
		}
		b, err := s.AppendBinaryFunc(nil, encodeString)
		require.NoError(t, err)
		require.NoError(t, got.UnmarshalBinaryFunc(b, decodeString))
		require.Equal(t, Equal, s.Compare(got))
	}
}

func encodeString(b []byte, s string) ([]byte, error) { return append(b, s...), nil }
func decodeString(b []byte) (string, error)           { return string(b), nil }

func TestDVVSetEncodingRoundTrips(t *testing.T) {
	var s, got DVVSet[string]
	s.Write("b", Vector{}, "x")
	s.Write("b", s.Context(), "y")
	s.Write("b", Vector{}, "")
	s.Write("a", Vector{}, "z")
	s.Discard(VectorOf(counts{"c": 3}))
	b, err := s.AppendBinaryFunc(nil, encodeString)
	require.NoError(t, err)
	require.NoError(t, got.UnmarshalBinaryFunc(b, decodeString))
	require.Equal(t, maps.Collect(s.All()), maps.Collect(got.All()))
	require.Equal(t, Equal, s.Compare(got))
	b, err = json.Marshal(s)
	require.NoError(t, err)
	require.JSONEq(t, `{"a":{"writes":1,"values":["z"]},"b":{"writes":3,"values":["y",""]},"c":{"writes":3,"values":[]}}`, string(b))
	got = DVVSet[string]{}
	require.NoError(t, json.Unmarshal(b, &got))
	require.Equal(t, Equal, s.Compare(got))

	bad := errors.New("bad value")
	_, err = s.AppendBinaryFunc(nil, func([]byte, string) ([]byte, error) { return nil, bad })
	require.ErrorIs(t, err, bad)
	for _, j := range []string{`{"a":{"writes":0}}`, `{"a":{"writes":1,"values":["a","b"]}}`, `{"a":{"writes":9223372036854775807}}`, `1`} {
		require.Error(t, got.UnmarshalJSON([]byte(j)), j)
	}
	for _, entry := range [][]byte{{0, 0}, {1, 2, 0, 0}, append(binary.AppendUvarint(nil, MaxTime), 0)} { // writes, values
		require.Error(t, got.UnmarshalBinaryFunc(append([]byte{1, 1, 1, 'a'}, entry...), decodeString), entry)
	}
	require.Equal(t, Equal, s.Compare(got))
}

func TestCloneOfADVVSetKeepsUnknownFields(t *testing.T) {
	const text = `{"a":{"writes":1,"values":[{"new":1}]}}`
	var s DVVSet[struct{}]
	require.NoError(t, json.Unmarshal([]byte(text), &s))
	clone := s.Clone()
	s.Discard(s.Context())
	got, err := json.Marshal(clone)
	require.NoError(t, err)
	require.JSONEq(t, text, string(got))
}

func FuzzDVVSetUnmarshal(f *testing.F) {
	f.Add([]byte{1, 0})
	f.Add([]byte{1, 1, 1, 'a', 2, 1, 1, 'x'})
	f.Add([]byte{1, 2, 1, 'a', 2, 2, 1, 'x', 0, 1, 'b', 5, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		var s, again DVVSet[string]
		s.Write("q", Vector{}, "old")
		if s.UnmarshalBinaryFunc(b, decodeString) != nil {
			require.Equal(t, []string{"old"}, s.Values())
			return
		}
		enc, err := s.AppendBinaryFunc(nil, encodeString)
		require.NoError(t, err)
		require.NoError(t, again.UnmarshalBinaryFunc(enc, decodeString))
		require.Equal(t, Equal, s.Compare(again))
		require.True(t, slices.Equal(s.Values(), again.Values()))
	})
}
