package metrics_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/observeload"
	"github.com/coterie-go/coterie/transport/metrics"
)

// One operation records a latency in a histogram.
func BenchmarkRecord(b *testing.B) {
	b.Run("cores=1", func(b *testing.B) { observeload.Record(b, new(metrics.Histogram).Record) })
	b.Run("cores=all", func(b *testing.B) { observeload.RecordParallel(b, new(metrics.Histogram).Record) })
}

// One operation is a scrape of sources that have 50 counters and one histogram each.
func BenchmarkWriteText(b *testing.B) {
	for _, sources := range []int{1, 20} {
		b.Run(fmt.Sprint("sources=", sources), func(b *testing.B) { observeload.Scrape(b, sources) })
	}
}
