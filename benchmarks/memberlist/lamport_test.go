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

// BenchmarkLamport is one clock, used by one goroutine and then by all procs. A witnessed time is one ahead of the clock's
// own, so that both clocks have to move. If another proc has passed that time meanwhile, coterie still counts the receipt,
// and serf writes nothing. So only the rows with procs=1 give both sides the same writes.
func BenchmarkLamport(b *testing.B) {
	ours, theirs := &new(alone[clock.Lamport]).clock, &new(alone[serf.LamportClock]).clock
	for _, row := range []struct {
		op, impl string
		call     func()
	}{
		{"tick", "coterie", func() { ours.Tick() }},
		{"tick", "serf", func() { theirs.Increment() }},
		{"witness", "coterie", func() { _, _ = ours.Witness(ours.Now() + 1) }},
		{"witness", "serf", func() { theirs.Witness(theirs.Time() + 1) }},
	} {
		b.Run("op="+row.op+"/procs=1/impl="+row.impl, func(b *testing.B) {
			for b.Loop() {
				row.call()
			}
		})
		b.Run("op="+row.op+"/procs=all/impl="+row.impl, func(b *testing.B) { clockload.Parallel(b, row.call) })
	}
}
