package swim_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// The seed learns the address of the newcomer only from its message.
func TestJoinOverAChannelOfAMux(t *testing.T) {
	start := func(id coterie.NodeID, peers map[coterie.NodeID]string) (*swim.Node, string) {
		link, err := tcp.Start(tcp.Config{ID: id, Listen: "127.0.0.1:0", Peers: peers, AcceptUnknown: true})
		require.NoError(t, err)
		node, err := swim.Start(swim.Config{ID: id, Group: "test", Address: link.Addr().String(), Transport: transport.NewMux(link).Channel(1)})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, errors.Join(node.Close(), link.Close())) })
		return node, link.Addr().String()
	}
	_, address := start("a", nil)
	b, _ := start("b", map[coterie.NodeID]string{"a": address})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	require.NoError(t, b.Join(ctx, "a"))
}

func TestSeedOnTCPRejectsANewMemberWithoutAcceptUnknown(t *testing.T) {
	for _, acceptUnknown := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ports := map[string]*testkit.Pipes{"a:1": testkit.NewPipes(), "b:1": testkit.NewPipes()}
			dial := func(ctx context.Context, address string) (net.Conn, error) { return ports[address].Dial(ctx) }
			start := func(id coterie.NodeID, peers map[coterie.NodeID]string) *swim.Node {
				address := string(id) + ":1"
				link, err := tcp.Start(tcp.Config{ID: id, Listener: ports[address], Dial: dial, Peers: peers, AcceptUnknown: acceptUnknown})
				require.NoError(t, err)
				node, err := swim.Start(swim.Config{ID: id, Group: "test", Address: address, Transport: link})
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, errors.Join(node.Close(), link.Close())) })
				return node
			}
			start("a", nil)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := start("b", map[coterie.NodeID]string{"a": "a:1"}).Join(ctx, "a")
			require.Equal(t, acceptUnknown, err == nil, "Join: %v", err)
		})
	}
}
