package mq

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeclarationComesBackFromJSON(t *testing.T) {
	for _, filter := range []Filter{{}, And(Eq("zone", "\xff"), Not(Less("size", 0.1)))} {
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
