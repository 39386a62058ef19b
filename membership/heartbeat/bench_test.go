package heartbeat

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/sim"
)

// BenchmarkSecond runs all members for one second of virtual time in transport/sim.
func BenchmarkSecond(b *testing.B) {
	for _, n := range []int{3, 30} {
		b.Run(fmt.Sprint("members=", n), func(b *testing.B) {
			w := newWorld(b, n, false, sim.Config{Seed: 1})
			require.NoError(b, w.Run(10*time.Second))
			b.ReportAllocs()
			for b.Loop() {
				require.NoError(b, w.Run(time.Second))
			}
			require.True(b, agree(w))
		})
	}
}
