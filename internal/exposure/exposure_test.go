package exposure_test

import (
	"crypto/tls"
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestOnlyTheLoopbackPasses(t *testing.T) {
	for address, want := range map[string]struct{ listen, dial bool }{
		"127.0.0.1:1":          {true, true},
		"127.8.9.10:1":         {true, true},
		"[::1]:1":              {true, true},
		"[::ffff:127.0.0.1]:1": {true, true},
		"localhost:1":          {true, true},
		":1":                   {false, true}, // a dial to all interfaces reaches this machine
		"0.0.0.0:1":            {false, true},
		"[::]:1":               {false, true},
		"10.0.0.1:1":           {false, false},
		"[::ffff:10.0.0.1]:1":  {false, false},
		"[fe80::1%eth0]:1":     {false, false},
		"no port":              {true, true}, // the socket call reports it
	} {
		require.Equal(t, want.listen, exposure.CheckListen(address) == nil, address)
		require.Equal(t, want.dial, exposure.CheckTarget(address) == nil, address)
	}
}

func TestAllChecksAgreeOnAnAddress(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		first := rapid.OneOf(rapid.Just[byte](127), rapid.ByteMin(1)).Draw(t, "first")
		address := netip.AddrPortFrom(netip.AddrFrom4([4]byte{first, rapid.Byte().Draw(t, "second"), 0, 1}), 7000)
		local := first == 127
		require.Equal(t, local, exposure.CheckListen(address.String()) == nil)
		require.Equal(t, local, exposure.CheckTarget(address.String()) == nil)
		require.Equal(t, local, exposure.CheckAddr(net.TCPAddrFromAddrPort(address)) == nil)
		require.Equal(t, local, exposure.CheckAddr(net.UDPAddrFromAddrPort(address)) == nil)
	})
}

func TestConnectionNeedsTLSOnlyBeyondTheLoopback(t *testing.T) {
	pipe, _ := net.Pipe()
	require.NoError(t, exposure.CheckConn(pipe))
	require.NoError(t, exposure.CheckConn(tls.Client(testkit.Far(pipe), new(tls.Config))), "the handshake comes later")
	err := exposure.CheckConn(testkit.Far(pipe))
	require.ErrorIs(t, err, exposure.ErrExposed)
	require.Regexp(t, "192.0.2.7.*set TLS.*Insecure", err.Error())
}
