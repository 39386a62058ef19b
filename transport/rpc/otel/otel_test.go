package otel_test

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/otel"
)

func TestStreamHasOneSpanOnEachSide(t *testing.T) {
	for _, want := range []codes.Code{codes.Unset, codes.Error} {
		recorder := tracetest.NewSpanRecorder()
		server, client := connect(otel.Config{TracerProvider: trace.NewTracerProvider(trace.WithSpanProcessor(recorder))})
		rpc.HandleStream(server, "m", func(_ context.Context, s *rpc.Stream[int, int]) error {
			if s.Recv(); want == codes.Error {
				panic("bug")
			}
			return nil
		})
		parent := rpc.Trace{TraceID: [16]byte{1}, SpanID: [8]byte{2}, Flags: 3, State: "k=v"}
		stream := must(rpc.Open[int, int](rpc.WithTrace(t.Context(), parent), client, "m"))
		require.Empty(t, recorder.Ended())
		stream.CloseSend()
		stream.Recv()
		stream.Close()
		client.Close()
		server.Close()

		spans := recorder.Ended()
		require.Len(t, spans, 2)
		require.Equal(t, spans[1].SpanContext().SpanID(), spans[0].Parent().SpanID())
		for _, span := range spans {
			require.Equal(t, want, span.Status().Code)
			require.EqualValues(t, parent.TraceID, span.SpanContext().TraceID())
			require.EqualValues(t, parent.Flags, span.SpanContext().TraceFlags())
			require.Equal(t, parent.State, span.SpanContext().TraceState().String())
		}
	}
}

func TestMetricsCountErrorsAndBoundTheMethods(t *testing.T) {
	reader := metric.NewManualReader()
	intercept := must(otel.NewInterceptors(otel.Config{MeterProvider: metric.NewMeterProvider(metric.WithReader(reader))}))
	fail := func(context.Context, any) (any, error) { return nil, context.Canceled }
	for i := range 1010 {
		intercept.Client(t.Context(), rpc.Info{Method: fmt.Sprint(i)}, nil, fail)
	}
	var data metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(t.Context(), &data))
	durations := data.ScopeMetrics[0].Metrics[0]
	require.Equal(t, "rpc.client.call.duration", durations.Name)
	counts := map[string]uint64{}
	for _, point := range durations.Data.(metricdata.Histogram[float64]).DataPoints {
		method, _ := point.Attributes.Value("rpc.method")
		failure, _ := point.Attributes.Value("error.type")
		counts[method.AsString()+" "+failure.AsString()] = point.Count
	}
	require.Len(t, counts, 1001)
	require.EqualValues(t, 10, counts["_OTHER CANCELED"])
}

func TestSpanOfAClientNamesTheServerAndTheStatus(t *testing.T) {
	for _, x := range []struct {
		addr string
		err  error
		want map[string]string
	}{
		{"[::1]:70", nil, map[string]string{"server.address": "::1", "server.port": "70", "rpc.response.status_code": "OK"}},
		{"/run/a.sock", rpc.ErrTooLarge, map[string]string{
			"server.address": "/run/a.sock", "rpc.response.status_code": "TOO_LARGE", "error.type": "TOO_LARGE",
		}},
		{"", &rpc.Error{Code: rpc.FirstAppCode}, map[string]string{"rpc.response.status_code": "64", "error.type": "64"}},
	} {
		recorder := tracetest.NewSpanRecorder()
		intercept := must(otel.NewInterceptors(otel.Config{TracerProvider: trace.NewTracerProvider(trace.WithSpanProcessor(recorder))}))
		intercept.Client(t.Context(), rpc.Info{Method: "m", Addr: x.addr}, nil, func(context.Context, any) (any, error) { return nil, x.err })
		got := map[string]string{}
		for _, a := range recorder.Ended()[0].Attributes() {
			got[string(a.Key)] = fmt.Sprint(a.Value.AsInterface())
		}
		maps.Copy(x.want, map[string]string{"rpc.system.name": "coterie", "rpc.method": "m", "coterie.peer": ""})
		require.Equal(t, x.want, got)
	}
}
