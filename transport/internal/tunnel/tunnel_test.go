package tunnel_test

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/internal/tunnel"
)

func TestAddressMustBeOneThatPeersCanDial(t *testing.T) {
	for _, address := range []string{"", "a", "a:", "a:0", ":443", "0.0.0.0:443", "[::]:443", "https://a:443", "a:443/cluster"} {
		_, err := tunnel.Listen(address)
		require.ErrorContains(t, err, "give the host:port", address)
	}
	for _, address := range []string{"a.example:443", "a:https", "10.0.0.1:443", "[fe80::1%eth0]:443"} {
		l, err := tunnel.Listen(address)
		require.NoError(t, err)
		require.Equal(t, address, l.Addr().String())
	}
}

func TestOfferAfterCloseClosesTheConnection(t *testing.T) {
	l, err := tunnel.Listen("a:443")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	offered, other := net.Pipe()
	l.Offer(offered)
	_, err = other.Read(nil)
	require.Equal(t, io.EOF, err)
}
