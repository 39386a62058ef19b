package live_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/observeload"
)

// One operation delivers 1,000 messages of 128 bytes over TCP on the loopback, while no fault holds.
func BenchmarkTransport(b *testing.B) {
	for _, wrapped := range []bool{false, true} {
		b.Run(fmt.Sprint("wrapped=", wrapped), func(b *testing.B) { workload.Repeat(b, observeload.Burst(b, wrapped)) })
	}
}
