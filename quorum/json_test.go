package quorum_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
)

func TestSystemComesBackFromJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sent := coterie.Stored[quorum.System]{V: drawFormula(t, names(rapid.IntRange(1, 8).Draw(t, "n")), 3).sys}
		text, err := json.Marshal(sent)
		require.NoError(t, err)
		var got quorum.System
		require.NoError(t, json.Unmarshal(text, &got))
		require.Equal(t, sent.V.Nodes(), got.Nodes())
		requireSame(t, sent.V, got)
	})
}

func TestJSONOfAReadWriteIsChecked(t *testing.T) {
	const want = `{"read":{"quorums":"a","nodes":["a","b"]},"write":{"quorums":"a & b","nodes":["a","b"]}}`
	var rw quorum.ReadWrite
	require.NoError(t, json.Unmarshal([]byte(want), &rw))
	for read, cause := range map[string]string{
		`{"quorums":"b"}`:               "no node in common",
		`{"quorums":"a &"}`:             "quorum: ",
		`{"quorums":"a","nodes":["b"]}`: `not in "nodes"`,
		`"a"`:                           "an object such as",
		`{}`:                            "zero System",
	} {
		require.ErrorContains(t, json.Unmarshal([]byte(`{"write":{"quorums":"a"},"read":`+read+`}`), &rw), cause)
	}
	text, err := json.Marshal(rw)
	require.NoError(t, err)
	require.JSONEq(t, want, string(text))
}
