package otel_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/trace"

	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/otel"
)

// One operation is an empty call through the interceptor of a client, with a span and a duration in the SDK and no exporter.
func BenchmarkClient(b *testing.B) {
	info := rpc.Info{Method: "get", Peer: "b"}
	next := func(context.Context, any) (any, error) { return nil, nil }
	for _, share := range []float64{1, 0} {
		b.Run(fmt.Sprint("sampled=", share > 0), func(b *testing.B) {
			intercept, err := otel.NewInterceptors(otel.Config{
				TracerProvider: trace.NewTracerProvider(trace.WithSampler(trace.TraceIDRatioBased(share))),
				MeterProvider:  metric.NewMeterProvider(metric.WithReader(metric.NewManualReader())),
			})
			require.NoError(b, err)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := intercept.Client(b.Context(), info, nil, next); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
