package released

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/replication/merkle"
)

// A program saves a struct as JSON, and builds one of its fields again from the other fields.
func TestStructWithARebuiltFieldLoadsFromJSON(t *testing.T) {
	type state struct {
		Rebuilt any
		Nodes   []string
	}
	for _, field := range []any{
		new(hashring.Ring[string]), new(hashring.Table[string]), new(hashring.Rendezvous[string]), new(hashring.Maglev[string]),
		new(hashring.Jump[string]), new(hashring.Anchor[string]), new(hashring.Bounded[string]),
		new(quorum.System), new(quorum.ReadWrite), new(quorum.Strategy), new(merkle.Tree),
	} {
		written, err := json.Marshal(state{field, []string{"a"}})
		require.NoError(t, err)
		for _, file := range []string{string(written), "{\"Rebuilt\": {\r\n }, \"Nodes\": [\"a\"]}"} {
			loaded := state{Rebuilt: field}
			require.NoError(t, json.Unmarshal([]byte(file), &loaded))
			require.Equal(t, []string{"a"}, loaded.Nodes)
		}
		require.ErrorIs(t, json.Unmarshal([]byte(`{"Nodes":["a"]}`), field), errors.ErrUnsupported, "the nodes would be lost")
	}
}
