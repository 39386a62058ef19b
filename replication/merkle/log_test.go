package merkle_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/transport"
)

func TestSilentPeerIsLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		network := transport.NewNetwork(transport.NetworkConfig{})
		network.Join("b")
		node := start(t, network, "a", nil, merkle.SyncConfig{GiveUp: time.Minute, Log: slog.New(slog.NewTextHandler(&log, nil))})
		for begun := time.Now(); time.Since(begun) < notice.Every*3/2; {
			_, _, err := node.Sync(t.Context(), "b")
			require.ErrorIs(t, err, merkle.ErrNoReply)
		}
		require.Equal(t, 2, strings.Count(log.String(), `WARN msg="exchange failed"`))
	})
}
