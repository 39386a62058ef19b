package coterie_test

import (
	"fmt"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// metered wraps a Transport, and counts the sent payloads.
type metered struct {
	coterie.Transport
	sent atomic.Int64
}

func (m *metered) Send(to coterie.NodeID, payload []byte) error {
	m.sent.Add(1)
	return m.Transport.Send(to, payload)
}

func ExampleAs() {
	inner, err := tcp.Start(tcp.Config{ID: "a", Listen: "127.0.0.1:0"})
	if err != nil {
		panic(err)
	}
	var link coterie.Transport = &metered{Transport: inner} // put this into the Config of a node
	defer link.Close()

	_, ok := link.(transport.Listener)
	fmt.Println("type assertion:", ok)
	listener, ok := coterie.As[transport.Listener](link)
	fmt.Println("As:", ok, listener.Addr().Network())
	// Output:
	// type assertion: false
	// As: true tcp
}
