package udp_test

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/udp"
)

// outward is a socket on the loopback that reports another address.
type outward struct{ *net.UDPConn }

func (outward) LocalAddr() net.Addr { return &net.UDPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 7946} }

func TestSocketBeyondTheLoopbackNeedsInsecure(t *testing.T) {
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	for _, cfg := range []udp.Config{{ID: "a", Listen: ":0"}, {ID: "a", Listen: "192.0.2.7:7946"}, {ID: "a", Conn: outward{socket}}} {
		_, err := udp.Start(cfg)
		require.Regexp(t, "Config.Insecure is required.*swim.*tcp with TLS", err)
	}
	link, err := udp.Start(udp.Config{ID: "a", Conn: outward{socket}, Insecure: true})
	require.NoError(t, err)
	require.NoError(t, link.Close())
}
