package udp

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// broken is a socket of which every read fails at once.
type broken struct {
	net.PacketConn
	mu    sync.Mutex
	reads int
}

func (b *broken) ReadFromUDPAddrPort([]byte) (int, netip.AddrPort, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reads++
	if b.reads > 1e6 {
		return 0, netip.AddrPort{}, net.ErrClosed // lest the test take forever
	}
	return 0, netip.AddrPort{}, errors.New("broken")
}

func (b *broken) WriteToUDPAddrPort(p []byte, _ netip.AddrPort) (int, error) { return len(p), nil }
func (b *broken) LocalAddr() net.Addr                                        { return &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }
func (b *broken) Close() error                                               { return nil }

func TestBrokenSocketIsNotReadWithoutPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broken{}
		node, err := Start(Config{ID: "a", Conn: b})
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		n := node.Metrics().ReadErrors
		require.Greater(t, n, uint64(90))
		require.Less(t, n, uint64(200))
		began := time.Now()
		require.NoError(t, node.Close())
		require.Zero(t, time.Since(began))
	})
}
