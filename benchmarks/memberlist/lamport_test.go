package memberlist

import (
	"testing"

	"github.com/hashicorp/serf/serf"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/workload/clockload"
)

// BenchmarkLamport is one clock shared by all procs (-cpu 1,2). A witnessed time is one ahead of the clock's own, so
// that both clocks have to move.
func BenchmarkLamport(b *testing.B) {
	var ours clock.Lamport
	var theirs serf.LamportClock
	for _, row := range []struct {
		name string
		op   func()
	}{
		{"op=tick/impl=coterie", func() { ours.Tick() }},
		{"op=tick/impl=serf", func() { theirs.Increment() }},
		{"op=witness/impl=coterie", func() { _, _ = ours.Witness(ours.Now() + 1) }},
		{"op=witness/impl=serf", func() { theirs.Witness(theirs.Time() + 1) }},
	} {
		b.Run(row.name, func(b *testing.B) { clockload.Parallel(b, row.op) })
	}
}
