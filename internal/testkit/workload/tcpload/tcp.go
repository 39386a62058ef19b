// Package tcpload holds the shared benchmark work of transport/tcp.
package tcpload

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/transport/tcp"
)

// Loopback connects nodes by TCP on the loopback.
func Loopback(b *testing.B, ids ...coterie.NodeID) map[coterie.NodeID]*tcp.Transport {
	b.Helper()
	links := map[coterie.NodeID]*tcp.Transport{}
	for _, id := range ids {
		link, err := tcp.Start(tcp.Config{ID: id, Listen: "127.0.0.1:0"})
		workload.Check(b, err)
		workload.Cleanup(b, link.Close)
		for peer, other := range links {
			workload.Check(b, link.SetPeer(peer, other.Addr().String()))
			workload.Check(b, other.SetPeer(id, link.Addr().String()))
		}
		links[id] = link
	}
	return links
}

// Pipe opens a connection that calls arrived for each message. The function flush sends the messages that send has buffered.
type Pipe func(b *testing.B, arrived func([]byte)) (send func([]byte) error, flush func() error)

// TCP is the Pipe of package tcp.
func TCP(b *testing.B, arrived func([]byte)) (send func([]byte) error, flush func() error) {
	b.Helper()
	links := Loopback(b, "from", "to")
	from := links["from"]
	links["to"].Receive(func(_ coterie.NodeID, p []byte) { arrived(p) })
	return func(p []byte) error { return from.Send("to", p) }, func() error { return nil }
}

// window is the number of messages in flight. It keeps both ends busy.
const window = 16 << 10

// OneWay measures messages until they have arrived. The size is at most 512 bytes, so that a full window fits into the queue of tcp.
func OneWay(b *testing.B, size int, open Pipe) {
	b.Helper()
	var arrived atomic.Int64
	progress, payload := make(chan struct{}, 1), make([]byte, size)
	send, flush := open(b, func([]byte) {
		if arrived.Add(1)%(window/16) == 0 {
			select {
			case progress <- struct{}{}:
			default:
			}
		}
	})
	pump := func(messages int64) {
		arrived.Store(0)
		for sent := range messages {
			for sent-arrived.Load() >= window {
				workload.Check(b, flush())
				<-progress
			}
			workload.Check(b, send(payload))
		}
		workload.Check(b, flush())
		for arrived.Load() < messages {
			runtime.Gosched()
		}
	}
	pump(1000) // connect and warm up
	b.SetBytes(int64(size))
	b.ReportAllocs()
	b.ResetTimer()
	pump(int64(b.N))
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msgs/s")
}
