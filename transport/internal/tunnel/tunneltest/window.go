package tunneltest

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/tcp"
)

// RequireLargeWindow checks that 2 MiB reach a member within one round trip. A relay holds all responses back, as a long link does.
func (k Kind) RequireLargeWindow(t *testing.T, to *Member) {
	t.Helper()
	relay := Socket(t)
	responses := new(gate)
	go func() {
		near, err := relay.Accept()
		if err != nil {
			return
		}
		defer func() { _ = near.Close() }()
		far, err := net.Dial("tcp", to.Addr().String())
		if err != nil {
			return
		}
		defer func() { _ = far.Close() }()
		responses.to = near
		go func() { _, _ = io.Copy(responses, far) }()
		_, _ = io.Copy(far, near)
	}()
	sender := k.Start(t, tcp.Config{ID: "sender", Peers: map[coterie.NodeID]string{to.LocalID(): relay.Addr().String()}})
	sender.Deliver(t, to, []byte("the handshakes"))
	responses.Lock()
	defer responses.Unlock()
	sender.Deliver(t, to, make([]byte, 2<<20))
}

// gate is a writer that waits while it is locked.
type gate struct {
	sync.Mutex
	to io.Writer
}

func (g *gate) Write(b []byte) (int, error) {
	g.Lock()
	defer g.Unlock()
	return g.to.Write(b)
}
