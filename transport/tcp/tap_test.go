package tcp

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
	"github.com/coterie-go/coterie/transport"
)

func TestTapLeavesTheWatcherInPlace(t *testing.T) {
	link, err := Start(Config{ID: "a", Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer link.Close()
	var seen []string
	link.WatchPeers(func(coterie.NodeID, transport.PeerEvent) { seen = append(seen, "user") })
	inlet.TapOf[transport.PeerEvent](link).Set(func(coterie.NodeID, transport.PeerEvent) { seen = append(seen, "library") })
	link.report("b", transport.PeerClosed)
	require.Equal(t, []string{"user", "library"}, seen)
}
