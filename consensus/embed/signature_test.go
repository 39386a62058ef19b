package embed_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/transport"
)

type boolWatcher struct{ coterie.Transport }

func (boolWatcher) WatchPeers(func(coterie.NodeID, transport.PeerEvent)) bool { return true }

func TestStartRejectsAnotherSignatureOfTheTransport(t *testing.T) {
	link := boolWatcher{transport.NewNetwork(transport.NetworkConfig{}).Join("a")}
	_, err := embed.Start(embed.Config{ID: "a", Dir: t.TempDir(), Transport: link})
	require.ErrorContains(t, err, "embed: Config.Transport: the method WatchPeers of embed_test.boolWatcher")
}
