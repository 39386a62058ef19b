package swim_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/swimload"
)

// One operation is one simulated second of a whole group whose members have joined.
func BenchmarkSim(b *testing.B) {
	for _, nodes := range []int{10, 100} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) { swimload.SwimSim(b, nodes) })
	}
}
