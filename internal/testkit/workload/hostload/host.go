// Package hostload holds the shared benchmark work of transport/host, and the network of all groups.
package hostload

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// pingCore is the trivial core: it keeps a number of messages going round between two nodes.
type pingCore struct {
	coterie.Outbox
	peer    coterie.NodeID
	payload []byte
	steps   int
	until   int
	done    chan struct{}
}

func (c *pingCore) Replay([]byte) error  { return nil }
func (c *pingCore) Tick(time.Time)       {}
func (c *pingCore) Ready() coterie.Ready { return c.Take() }

func (c *pingCore) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	c.steps++
	if c.steps == c.until {
		close(c.done)
	}
	c.Send(from, payload)
	return nil
}

// begin sends the first messages; done is closed after so many steps.
func (c *pingCore) begin(messages, steps int, done chan struct{}) {
	c.steps, c.until, c.done = 0, steps, done
	for range messages {
		c.Send(c.peer, c.payload)
	}
}

// HostStep measures the steps of two hosts that answer each other in memory, with so many messages of 16 bytes in flight.
func HostStep(b *testing.B, messages int) {
	b.Helper()
	network := GroupNetwork()
	start := func(id, peer coterie.NodeID) *host.Host[*pingCore] {
		h, err := host.Start(&pingCore{peer: peer, payload: make([]byte, 16)}, host.Config{Transport: network.Join(id)})
		workload.Check(b, err)
		workload.Cleanup(b, h.Close)
		return h
	}
	a := start("a", "b")
	start("b", "a")
	done, steps := make(chan struct{}), (b.N+1)/2
	b.ReportAllocs()
	b.ResetTimer()
	workload.Check(b, a.Do(b.Context(), func(_ time.Time, c *pingCore) { c.begin(messages, steps, done) }))
	<-done
	b.StopTimer()
	b.ReportMetric(float64(2*steps)/b.Elapsed().Seconds(), "steps/s")
}

// GroupNetwork joins the nodes of a group: the same for every mode and impl.
func GroupNetwork() *transport.Network {
	return transport.NewNetwork(transport.NetworkConfig{Direct: true})
}
