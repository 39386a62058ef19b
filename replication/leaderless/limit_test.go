package leaderless_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/transport"
)

// Anti-entropy sends many keys at once. Each of them fits the transport, but not all together.
func TestBatchesFitTheLimitOfTheTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *leaderless.Config) { cfg.MaxHintBytes, cfg.SyncEvery = 1, 5*time.Second })
		c.net = transport.NewNetwork(transport.NetworkConfig{MaxPayload: 64 << 10})
		c.ids = []coterie.NodeID{"a", "b", "c"}
		for _, id := range c.ids {
			c.journals[id] = &slowJournal{}
			c.start(id)
		}
		defer c.close()
		c.stop("c")
		const keys = 200
		for i := range keys {
			require.NoError(t, c.nodes["a"].Put(t.Context(), fmt.Sprint(i, strings.Repeat("k", 500)), make([]byte, 4<<10), nil))
		}
		time.Sleep(10 * time.Second) // the writes give up on c
		c.start("c")
		time.Sleep(20 * time.Second)
		status, err := c.nodes["c"].Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, keys, status.Keys)
	})
}
