package udp_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/udp"
)

// BenchmarkSend sends one datagram of 64 bytes over the loopback, and waits for its arrival.
func BenchmarkSend(b *testing.B) {
	to, err := udp.Start(udp.Config{ID: "to", Listen: "127.0.0.1:0"})
	require.NoError(b, err)
	defer to.Close()
	from, err := udp.Start(udp.Config{ID: "from", Listen: "127.0.0.1:0", Peers: map[coterie.NodeID]string{"to": to.Addr().String()}})
	require.NoError(b, err)
	defer from.Close()
	arrived, payload, lost := make(chan struct{}, 1), make([]byte, 64), time.NewTimer(time.Minute)
	to.Receive(func(coterie.NodeID, []byte) { arrived <- struct{}{} })
	b.ReportAllocs()
	for b.Loop() {
		if err := from.Send("to", payload); err != nil {
			b.Fatal(err)
		}
		lost.Reset(time.Minute)
		select {
		case <-arrived:
		case <-lost.C:
			b.Fatal("the datagram was lost")
		}
	}
}
