package rpc_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/rpcload"
)

// One operation is a call over the loopback whose response is its request.
func BenchmarkCall(b *testing.B) {
	for _, size := range []int{64, 4096} {
		for _, callers := range []int{1, 64} {
			b.Run(fmt.Sprintf("size=%d/callers=%d", size, callers), func(b *testing.B) {
				rpcload.Echo(b, rpcload.RPC(b, callers), make([]byte, size))
			})
		}
	}
}
