// Package otel reports the calls of package rpc to OpenTelemetry, as spans and as metrics.
//
// Use it if your program has an OpenTelemetry SDK. Without a trace server, use package transport/rpc/spans.
//
//	intercept, err := otel.NewInterceptors(otel.Config{})
//	server, err := rpc.NewServer(rpc.ServerConfig{Intercept: []rpc.Interceptor{intercept.Server}})
//	client, err := rpc.NewClient(rpc.ClientConfig{Addr: addr, Intercept: []rpc.Interceptor{intercept.Client}})
//
// # Guarantees
//
// A span ends exactly once, also after a panic, a cancelled context or a broken stream. A stream that ended well is not an error.
// The trace, its sampling decision and its state travel with each call, also to and from nodes that use package spans.
//
// # Limits
//
// Baggage does not travel. Beyond 1,000 methods, the metrics count further methods as "_OTHER".
// The span of a client's stream ends on the goroutine that reads the connection, so use a batching span processor.
//
// # Names
//
// The names follow the RPC conventions of OpenTelemetry, in the version that this module requires. A span has the name of its
// method. The histograms rpc.client.call.duration and rpc.server.call.duration count seconds. Both have these attributes:
//
//	rpc.system.name              "coterie"
//	rpc.method                   the name of the method
//	rpc.response.status_code     the rpc.Code, such as "OK" or "DEADLINE_EXCEEDED"; the number for a code of the application
//	error.type                   the same text, only for a failed call
//	server.address, server.port  from rpc.ClientConfig.Addr, only at a client
//
// Spans also have coterie.peer.
package otel

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/rpc"
)

const scope = "github.com/coterie-go/coterie/transport/rpc/otel"

// Config configures Interceptors.
type Config struct {
	TracerProvider trace.TracerProvider // default the global provider
	MeterProvider  metric.MeterProvider // default the global provider
}

// Interceptors serves any number of clients and servers. It is safe for concurrent use.
type Interceptors struct {
	tracer    trace.Tracer
	durations map[trace.SpanKind]metric.Float64Histogram

	mu      sync.Mutex
	methods map[string]bool // with their own series
}

// NewInterceptors returns an error if the MeterProvider rejects a histogram.
func NewInterceptors(cfg Config) (*Interceptors, error) {
	if cfg.TracerProvider == nil {
		cfg.TracerProvider = otel.GetTracerProvider()
	}
	if cfg.MeterProvider == nil {
		cfg.MeterProvider = otel.GetMeterProvider()
	}
	var bounds []float64 // The default bounds of the SDK suit milliseconds.
	for bound := range new(metrics.Histogram).Buckets() {
		bounds = append(bounds, bound.Seconds())
	}
	durations := map[trace.SpanKind]metric.Float64Histogram{}
	for _, kind := range []trace.SpanKind{trace.SpanKindClient, trace.SpanKindServer} {
		name := "rpc." + kind.String() + ".call.duration"
		histogram, err := cfg.MeterProvider.Meter(scope).Float64Histogram(name,
			metric.WithUnit("s"), metric.WithDescription("Duration of calls."), metric.WithExplicitBucketBoundaries(bounds...))
		if err != nil {
			return nil, fmt.Errorf("otel: make the histogram %s: %w", name, err)
		}
		durations[kind] = histogram
	}
	return &Interceptors{tracer: cfg.TracerProvider.Tracer(scope), durations: durations, methods: map[string]bool{}}, nil
}

// Client is the [rpc.Interceptor] for a client.
func (i *Interceptors) Client(ctx context.Context, info rpc.Info, request any, next rpc.Next) (any, error) {
	ctx, end := i.start(ctx, trace.SpanKindClient, info)
	if info.Stream {
		return rpc.WatchStream(ctx, next, end)
	}
	return rpc.Watch(ctx, request, next, end)
}

// Server is the [rpc.Interceptor] for a server.
func (i *Interceptors) Server(ctx context.Context, info rpc.Info, request any, next rpc.Next) (any, error) {
	ctx, end := i.start(ctx, trace.SpanKindServer, info)
	return rpc.Watch(ctx, request, next, end)
}

func (i *Interceptors) start(ctx context.Context, kind trace.SpanKind, info rpc.Info) (_ context.Context, end func(error)) {
	common := append(serverAttributes(info.Addr), attribute.String("rpc.system.name", "coterie"))
	method, began := validText(info.Method), time.Now()
	ctx, span := i.tracer.Start(withRemoteParent(ctx), method, trace.WithSpanKind(kind), trace.WithAttributes(common...),
		trace.WithAttributes(attribute.String("rpc.method", method), attribute.String("coterie.peer", validText(string(info.Peer)))))
	if s := span.SpanContext(); s.IsValid() {
		ctx = rpc.WithTrace(ctx, rpc.Trace{
			TraceID: s.TraceID(), SpanID: s.SpanID(), Flags: byte(s.TraceFlags()), State: s.TraceState().String(),
		})
	}
	return ctx, func(err error) {
		status := statusOf(err)
		outcome := []attribute.KeyValue{attribute.String("rpc.response.status_code", status)}
		if err != nil {
			outcome = append(outcome, attribute.String("error.type", status))
			span.SetStatus(codes.Error, validText(err.Error()))
		}
		span.SetAttributes(outcome...)
		all := append(slices.Concat(common, outcome), attribute.String("rpc.method", i.admit(method)))
		i.durations[kind].Record(ctx, time.Since(began).Seconds(), metric.WithAttributes(all...))
		span.End()
	}
}

// serverAttributes describes an address. An address without a port, such as the path of a socket, stays whole.
func serverAttributes(addr string) []attribute.KeyValue {
	if addr == "" {
		return nil
	}
	host, digits, _ := net.SplitHostPort(addr)
	port, err := strconv.Atoi(digits)
	if err != nil {
		return []attribute.KeyValue{attribute.String("server.address", validText(addr))}
	}
	return []attribute.KeyValue{attribute.String("server.address", validText(host)), attribute.Int("server.port", port)}
}

var statusNames = map[rpc.Code]string{
	rpc.Failed: "FAILED", rpc.Canceled: "CANCELED", rpc.DeadlineExceeded: "DEADLINE_EXCEEDED", rpc.UnknownMethod: "UNKNOWN_METHOD",
	rpc.BadRequest: "BAD_REQUEST", rpc.Overloaded: "OVERLOADED", rpc.Unavailable: "UNAVAILABLE", rpc.Internal: "INTERNAL",
	rpc.UnknownOutcome: "UNKNOWN_OUTCOME", rpc.NotLeader: "NOT_LEADER", rpc.NoQuorum: "NO_QUORUM",
	rpc.SessionExpired: "SESSION_EXPIRED", rpc.TooLarge: "TOO_LARGE",
	rpc.Unauthenticated: "UNAUTHENTICATED", rpc.Forbidden: "FORBIDDEN",
}

func statusOf(err error) string {
	if err == nil {
		return "OK"
	}
	code := cmp.Or(rpc.CodeOf(err), rpc.Failed)
	return cmp.Or(statusNames[code], strconv.Itoa(int(code)))
}

// validText repairs invalid UTF-8, which Protocol Buffers cannot encode as a string.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// withRemoteParent makes the trace of rpc the parent, unless the context has a span of OpenTelemetry.
func withRemoteParent(ctx context.Context) context.Context {
	t := rpc.TraceOf(ctx)
	if t.IsZero() || trace.SpanContextFromContext(ctx).IsValid() {
		return ctx
	}
	state, _ := trace.ParseTraceState(t.State) // The trace continues without a malformed state.
	flags := trace.TraceFlags(t.Flags) & (trace.FlagsSampled | trace.FlagsRandom)
	return trace.ContextWithRemoteSpanContext(ctx, trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: t.TraceID, SpanID: t.SpanID, TraceFlags: flags, TraceState: state,
	}))
}

// admit returns the name of a method in the metrics.
func (i *Interceptors) admit(method string) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.methods[method] && len(i.methods) >= metrics.MaxLabelValues {
		return "_OTHER"
	}
	i.methods[method] = true
	return method
}
