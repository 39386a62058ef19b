package tcp_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/tcpload"
)

// One operation is the delivery of one message of a steady stream over the loopback, without TLS.
func BenchmarkSend(b *testing.B) {
	for _, size := range []int{64, 512} {
		b.Run(fmt.Sprint("size=", size), func(b *testing.B) { tcpload.OneWay(b, size, tcpload.TCP) })
	}
}
