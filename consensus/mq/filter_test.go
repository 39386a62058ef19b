package mq

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeclarationComesBackFromJSON(t *testing.T) {
	for _, filter := range []Filter{{}, Eq("zone", "eu"), And(Eq("zone", "\xff"), Not(Less("size", 0.1)))} {
		sent := Queue{Name: "q", Topics: []string{"t"}, Filter: filter}
		text, err := json.Marshal(sent)
		require.NoError(t, err)
		got := Queue{Filter: Eq("old", "value")}
		require.NoError(t, json.Unmarshal(text, &got))
		require.Equal(t, sent, got)
	}
	text, err := json.Marshal(Filter{})
	require.NoError(t, err)
	require.Equal(t, "{}", string(text), "the output of the releases")
	require.NoError(t, json.Unmarshal([]byte(`{"Filter":null}`), new(Log)))
	for _, bad := range []string{`{"zone":"eu"}`, `"zone=eu"`, `{"binary":""}`} {
		require.ErrorIs(t, json.Unmarshal([]byte(bad), new(Filter)), ErrInvalid, bad)
	}
}

func TestFilterBeyondItsLimitsIsRejected(t *testing.T) {
	half := strings.Repeat("x", maxAttributeBytes/2)
	require.NoError(t, Log{Name: "l", Filter: Eq(half, half)}.Validate())
	require.ErrorIs(t, Log{Name: "l", Filter: Eq(half, half+"x")}.Validate(), ErrInvalid)

	const header, not, all, unknown = "\x01mq", "\x02\x00\x00\x00\x01", "\x00\x00\x00\x00\x00", "\x06\x00\x00\x00\x00"
	deepest := strings.Repeat(not, maxFilterDepth-1) + all
	for terms, want := range map[string]error{deepest: nil, not + deepest: ErrInvalid, unknown: ErrInvalid} {
		require.ErrorIs(t, new(Filter).UnmarshalBinary([]byte(header+terms)), want, "%q", terms)
	}
}
