package load_test

import (
	"context"
	"testing"
	"time"

	"github.com/coterie-go/coterie/transport/load"
)

// One operation is a run of 10,000 empty calls, which are all due within 1 ms, so that the generator limits the rate.
func BenchmarkRun(b *testing.B) {
	const calls = 10_000
	cfg := load.Config{Rate: calls * 1000, Duration: time.Millisecond, MaxInFlight: calls}
	b.ReportAllocs()
	for b.Loop() {
		report, err := load.Run(b.Context(), cfg, func(context.Context) error { return nil })
		if err != nil || report.Calls != calls {
			b.Fatal(report, err)
		}
	}
	b.ReportMetric(float64(b.N)*calls/b.Elapsed().Seconds(), "calls/s")
}
