package host_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/hostload"
)

// One operation is a Step of a core that returns a message of 16 bytes to another host in memory.
func BenchmarkStep(b *testing.B) {
	for _, messages := range []int{1, 64} {
		b.Run(fmt.Sprint("inflight=", messages), func(b *testing.B) { hostload.HostStep(b, messages) })
	}
}
