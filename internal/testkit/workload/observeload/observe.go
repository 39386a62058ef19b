// Package observeload holds the shared benchmark work of metrics, spans and live faults.
package observeload

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/tcpload"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/spans"
	"github.com/coterie-go/coterie/transport/sim/live"
)

// Latencies returns exponential durations with a mean of 1 ms.
func Latencies() *[4096]time.Duration {
	values, random := new([4096]time.Duration), rand.New(rand.NewPCG(1, 2))
	for i := range values {
		values[i] = time.Duration(random.ExpFloat64() * 1e6)
	}
	return values
}

// Record measures the recording of one of the Latencies.
func Record(b *testing.B, record func(time.Duration)) {
	b.Helper()
	values := Latencies()
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		record(values[i%len(values)])
	}
}

// RecordParallel is Record on all cores at once.
func RecordParallel(b *testing.B, record func(time.Duration)) {
	b.Helper()
	values := Latencies()
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for i := rand.IntN(len(values)); pb.Next(); i++ {
			record(values[i%len(values)])
		}
	})
}

// CounterValue is the value of each counter in Scrape.
const CounterValue = 123456

// Scrape measures the writing of a metrics.Set as text. Each source has 50 counters and a histogram of the Latencies.
func Scrape(b *testing.B, sources int) {
	b.Helper()
	type ten struct{ A, B, C, D, E, F, G, H, I, J uint64 }
	type snapshot struct {
		A, B, C, D, E ten
		Latency       *metrics.Histogram
	}
	const n = CounterValue
	set, t := new(metrics.Set), ten{n, n, n, n, n, n, n, n, n, n}
	for source := range sources {
		latency := new(metrics.Histogram)
		for _, d := range Latencies() {
			latency.Record(d)
		}
		workload.Check(b, metrics.Add(set, fmt.Sprint("source", source), nil, func() snapshot { return snapshot{t, t, t, t, t, latency} }))
	}
	workload.Repeat(b, func() error { return set.WriteText(context.Background(), io.Discard) })
}

// Span measures the span of a client around an empty call, as a child or as the first span of a trace. See spans.Config for sample.
func Span(b *testing.B, sample float64, child bool) {
	b.Helper()
	recorder, err := spans.NewRecorder(spans.Config{Node: "a", Sample: sample})
	workload.Check(b, err)
	ctx, info := context.Background(), rpc.Info{Method: "get", Peer: "b"}
	next := func(context.Context, any) (any, error) { return nil, nil }
	measure := func(ctx context.Context) error {
		workload.Repeat(b, func() error {
			_, err := recorder.Client(ctx, info, nil, next)
			return err
		})
		return nil
	}
	if child {
		workload.Check(b, recorder.Do(ctx, "parent", measure))
	} else {
		workload.Check(b, measure(ctx))
	}
}

// Burst connects two nodes on the Loopback, with or without idle wrappers of package live.
// The result sends 1,000 messages of 128 bytes and waits for their arrival.
func Burst(b *testing.B, wrapped bool) func() error {
	b.Helper()
	const messages = 1000
	nodes := []coterie.NodeID{"a", "b"}
	links := tcpload.Loopback(b, nodes...)
	var from, to coterie.Transport = links["a"], links["b"]
	if wrapped {
		faults, err := live.NewFaults(live.Config{Nodes: nodes, Targets: nodes})
		workload.Check(b, err)
		from, to = faults.Transport(from), faults.Transport(to)
		workload.Cleanup(b, from.Close)
		workload.Cleanup(b, to.Close)
	}
	var received atomic.Int64
	arrived, payload := make(chan struct{}, 1), make([]byte, 128)
	to.Receive(func(coterie.NodeID, []byte) {
		if received.Add(1)%messages == 0 {
			arrived <- struct{}{}
		}
	})
	burst := func() error {
		for range messages {
			if err := from.Send("b", payload); err != nil {
				return err
			}
		}
		<-arrived
		return nil
	}
	workload.Check(b, burst()) // connects
	return burst
}
