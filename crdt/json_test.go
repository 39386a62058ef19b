package crdt_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
)

func TestCountersComeBackFromJSON(t *testing.T) {
	var sent, got struct {
		Views crdt.GCounter
		Stock crdt.PNCounter
	}
	sent.Views.Inc("b", 7)
	sent.Views.Inc("a", 1<<60+1)
	sent.Stock.Dec("a", 2)
	got.Views.Inc("c", 1)
	text, err := json.Marshal(sent)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &got))
	require.Equal(t, sent, got)

	require.NoError(t, json.Unmarshal([]byte(`{"Views":null,"Stock":null}`), &got))
	for _, bad := range []string{`{"Views":7}`, `{"Views":{"a":-1}}`, `{"Views":{"\ufffd":1}}`, `{"Stock":{"value":3}}`, `{"Stock":3}`} {
		require.Error(t, json.Unmarshal([]byte(bad), &got), bad)
	}
	require.Equal(t, sent, got)
}

func TestJSONOfAMapIsRejectedWithAdvice(t *testing.T) {
	var got struct{ Names crdt.LWWMap[string, string] }
	err := json.Unmarshal([]byte(`{"Names":{"a":"b"}}`), &got)
	require.ErrorIs(t, err, errors.ErrUnsupported)
	require.ErrorContains(t, err, "crdt.LWWMap[string,string]; wrap it in a coterie.Stored")
}
