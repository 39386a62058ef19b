package memberlist

import (
	"testing"

	"github.com/hashicorp/serf/serf"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/workload/clockload"
)

// alone gives a clock its own cache lines. The allocator would put its 8 bytes beside any other small value.
type alone[C any] struct {
	_     [128]byte
	clock C
	_     [128]byte
}

// BenchmarkLamport is one clock shared by all procs (-cpu 1,2). A witnessed time is one ahead of the clock's own, so
// that both clocks have to move. If another proc has passed that time meanwhile, coterie still counts the receipt, and
// serf writes nothing. So only -cpu 1 gives both sides the same writes.
func BenchmarkLamport(b *testing.B) {
	ours, theirs := &new(alone[clock.Lamport]).clock, &new(alone[serf.LamportClock]).clock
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
