package benchmarks

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	victoria "github.com/VictoriaMetrics/metrics"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"
	vegeta "github.com/tsenart/vegeta/v12/lib"
	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	oteltrace "go.opentelemetry.io/otel/trace"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/observeload"
	"github.com/coterie-go/coterie/transport/load"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/rpc"
)

// observeClassic returns a histogram of Prometheus with the buckets that a Set exports.
func observeClassic(name string) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Buckets: prometheus.ExponentialBuckets(1024e-9, 2, 30)})
}

// observeRow measures one function on one goroutine.
func observeRow(b *testing.B, name string, op func()) {
	b.Run(name, func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			op()
		}
	})
}

func BenchmarkObserveRecord(b *testing.B) {
	classic, vm := observeClassic("x"), new(victoria.Histogram)
	native := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "x", NativeHistogramBucketFactor: 1.05})
	otel, err := sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader())).Meter("x").Float64Histogram("x")
	require.NoError(b, err)
	for _, impl := range []struct {
		name   string
		record func(time.Duration)
	}{
		{"coterie", new(metrics.Histogram).Record},
		{"prometheus", func(d time.Duration) { classic.Observe(d.Seconds()) }},
		{"prometheus-native", func(d time.Duration) { native.Observe(d.Seconds()) }},
		{"otel", func(d time.Duration) { otel.Record(context.Background(), d.Seconds()) }},
		{"victoriametrics", func(d time.Duration) { vm.Update(d.Seconds()) }},
	} {
		b.Run("cores=1/impl="+impl.name, func(b *testing.B) { observeload.Record(b, impl.record) })
		b.Run("cores=all/impl="+impl.name, func(b *testing.B) { observeload.RecordParallel(b, impl.record) })
	}
}

// BenchmarkObserveScrape writes 1,000 counters and 20 histograms as text.
func BenchmarkObserveScrape(b *testing.B) {
	registry, vm := prometheus.NewRegistry(), victoria.NewSet()
	for source := range 20 {
		name := fmt.Sprint("source", source)
		classic, vmHistogram := observeClassic(name), vm.NewHistogram(name)
		for _, d := range observeload.Latencies() {
			classic.Observe(d.Seconds())
			vmHistogram.Update(d.Seconds())
		}
		registry.MustRegister(classic)
		for i := range 50 {
			name := fmt.Sprintf("%s_%d_total", name, i)
			counter := prometheus.NewCounter(prometheus.CounterOpts{Name: name})
			counter.Add(observeload.CounterValue)
			registry.MustRegister(counter)
			vm.NewCounter(name).Add(observeload.CounterValue)
		}
	}
	b.Run("impl=coterie", func(b *testing.B) { observeload.Scrape(b, 20) })
	observeRow(b, "impl=victoriametrics", func() { vm.WritePrometheus(io.Discard) })
	observeRow(b, "impl=prometheus", func() {
		families, _ := registry.Gather()
		for _, family := range families {
			expfmt.MetricFamilyToText(io.Discard, family)
		}
	})
}

// observeNoNetwork answers each request at once, without a socket.
type observeNoNetwork struct{}

func (observeNoNetwork) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// BenchmarkObserveArrivals asks for more empty calls than a generator can make, and counts the finished calls.
// Vegeta also builds an HTTP request for each call, because it has no other kind of call.
func BenchmarkObserveArrivals(b *testing.B) {
	const length, inFlight = 200 * time.Millisecond, 1000
	row := func(name string, run func() (calls uint64)) {
		b.Run(name, func(b *testing.B) {
			var calls uint64
			for b.Loop() {
				calls += run()
			}
			b.ReportMetric(float64(calls)/b.Elapsed().Seconds(), "calls/s")
		})
	}
	row("impl=coterie", func() uint64 {
		cfg := load.Config{Rate: 5e6, Duration: length, MaxInFlight: inFlight}
		report, _ := load.Run(context.Background(), cfg, func(context.Context) error { return nil })
		return report.Calls
	})
	row("impl=vegeta", func() uint64 {
		attacker := vegeta.NewAttacker(vegeta.Client(&http.Client{Transport: observeNoNetwork{}}), vegeta.MaxWorkers(inFlight))
		target := vegeta.NewStaticTargeter(vegeta.Target{Method: "GET", URL: "http://service.invalid/"})
		var report vegeta.Metrics
		for result := range attacker.Attack(target, vegeta.Rate{Freq: 5e6, Per: time.Second}, length, "") {
			report.Add(result)
		}
		return report.Requests
	})
}

// BenchmarkObserveSpan records the span of a client with its method and peer, as the first span of a trace or as a child.
func BenchmarkObserveSpan(b *testing.B) {
	next := func(context.Context, any) (any, error) { return nil, nil }
	info := rpc.Info{Method: "get", Peer: "b"}
	for _, share := range []float64{1, -1} {
		provider := sdktrace.NewTracerProvider(
			sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(share))), sdktrace.WithBatcher(tracetest.NewNoopExporter()))
		tracer := provider.Tracer("x")
		rows := func(theirs context.Context, position string) {
			name := fmt.Sprintf("sampled=%v/span=%s/impl=", share > 0, position)
			b.Run(name+"coterie", func(b *testing.B) { observeload.Span(b, share, position == "child") })
			observeRow(b, name+"otel", func() {
				ctx, span := tracer.Start(theirs, info.Method,
					oteltrace.WithSpanKind(oteltrace.SpanKindClient), oteltrace.WithAttributes(attribute.String("peer", string(info.Peer))))
				next(ctx, nil)
				span.End()
			})
		}
		rows(context.Background(), "first")
		theirs, parent := tracer.Start(context.Background(), "parent")
		rows(theirs, "child")
		parent.End()
		require.NoError(b, provider.Shutdown(context.Background()))
	}
}

// BenchmarkObserveLive compares TCP with and without idle wrappers, for bursts of 1,000 messages.
func BenchmarkObserveLive(b *testing.B) {
	wrapped, bare := observeload.Burst(b, true), observeload.Burst(b, false)
	b.Run("impl=coterie", func(b *testing.B) { workload.Repeat(b, wrapped) })
	b.Run("impl=bare-tcp", func(b *testing.B) { workload.Repeat(b, bare) })
	// The difference is below the noise between two rows. Alternating bursts meet the same noise.
	b.Run("impl=alternating", func(b *testing.B) {
		var ratios []float64
		for b.Loop() {
			start := time.Now()
			workload.Check(b, bare())
			middle := time.Now()
			workload.Check(b, wrapped())
			ratios = append(ratios, float64(middle.Sub(start))/float64(time.Since(middle)))
		}
		slices.Sort(ratios)
		b.ReportMetric(ratios[len(ratios)/2], "x-bare")
	})
}
