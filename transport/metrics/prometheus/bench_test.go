package prometheus_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/metrics"
	coterieprom "github.com/coterie-go/coterie/transport/metrics/prometheus"
)

// One operation is a Gather of a registry, over sources that have three counters and one histogram each.
func BenchmarkGather(b *testing.B) {
	type snapshot struct {
		Calls, Errors, Retries uint64
		Latency                *metrics.Histogram
	}
	s := snapshot{1000, 10, 20, new(metrics.Histogram)}
	s.Latency.Record(time.Millisecond)
	for _, sources := range []int{1, 20} {
		b.Run(fmt.Sprint("sources=", sources), func(b *testing.B) {
			set, gatherer := new(metrics.Set), prometheus.NewRegistry()
			for i := range sources {
				require.NoError(b, metrics.Add(set, fmt.Sprint("source", i), nil, func() snapshot { return s }))
			}
			require.NoError(b, gatherer.Register(coterieprom.NewCollector(set)))
			b.ReportAllocs()
			for b.Loop() {
				if families, err := gatherer.Gather(); err != nil || len(families) < 4*sources {
					b.Fatal(len(families), err)
				}
			}
		})
	}
}
