package abd_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/quorumload"
)

// One operation reads or writes 100 bytes at three nodes, over TCP on the loopback and with journals in memory.
func BenchmarkRegister(b *testing.B) {
	for _, op := range []string{"read", "write"} {
		b.Run("op="+op, func(b *testing.B) { workload.Repeat(b, quorumload.ABD(b, op)) })
	}
}
