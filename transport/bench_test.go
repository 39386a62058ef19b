package transport_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/tcpload"
	"github.com/coterie-go/coterie/transport"
)

// One operation is the delivery of one message of 64 bytes in memory.
func BenchmarkNetworkSend(b *testing.B) {
	for _, direct := range []bool{false, true} {
		b.Run(fmt.Sprintf("direct=%v/impl=coterie", direct), func(b *testing.B) {
			net := transport.NewNetwork(transport.NetworkConfig{Direct: direct})
			from, to := net.Join("from"), net.Join("to")
			workload.Cleanup(b, from.Close)
			workload.Cleanup(b, to.Close)
			tcpload.OneWay(b, 64, func(_ *testing.B, arrived func([]byte)) (send func([]byte) error, flush func() error) {
				to.Receive(func(_ coterie.NodeID, p []byte) { arrived(p) })
				return func(p []byte) error { return from.Send("to", p) }, func() error { return nil }
			})
		})
	}
}
