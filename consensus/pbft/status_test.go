package pbft

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestClientStatusSaysNothingAboutTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, _ := startGroup(t, nil)
		client, err := Dial(t.Context(), ClientConfig{
			Nodes: []coterie.NodeID{"a", "b", "c", "d"},
			Ask: func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
				return nodes[to[0]-'a'].Request(ctx, request)
			},
		})
		require.NoError(t, err)
		defer client.Close()
		require.Zero(t, client.Status())
	})
}
