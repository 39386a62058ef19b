// Package spans records the calls of package rpc on both sides, and finds the cause of a slow or failed call.
//
// Use it to trace calls through several nodes without a trace server. Give each node a [Recorder], and join their spans in one
// slice for [CriticalPath], [Origin] and [Dependencies]. To send spans to OpenTelemetry, use the module transport/rpc/otel.
//
//	recorder, err := spans.NewRecorder(spans.Config{Node: "a"})
//	server, err := rpc.NewServer(rpc.ServerConfig{Intercept: []rpc.Interceptor{recorder.Server}})
//	client, err := rpc.NewClient(rpc.ClientConfig{Addr: addr, Intercept: []rpc.Interceptor{recorder.Client}})
//
// # Guarantees
//
//   - A span ends exactly once, also after a panic, a cancelled context or a broken stream.
//   - The span of a stream lasts until the stream ends. A stream that ended well is not an error.
//   - The first span of a trace decides about sampling, and all nodes follow that decision.
//   - The analysis needs no synchronized clocks.
//
// # Limits
//
// A Recorder keeps its newest spans in memory, and only spans that have ended. A span takes about 160 bytes and its error text.
// One span of a client covers all tries of its call. A server has no span for a request that it rejects before its interceptors.
package spans

import (
	"cmp"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Kind is the side of a call that a Span describes.
type Kind string

// The kinds of spans.
const (
	KindClient Kind = "client"
	KindServer Kind = "server"
	KindLocal  Kind = "local" // made by Recorder.Do
)

// Span is one side of a finished call. It is plain data, so a method of rpc can return the spans of its node.
type Span struct {
	Trace    [16]byte
	ID       [8]byte
	Parent   [8]byte // zero in the first span of a trace
	Kind     Kind
	Node     coterie.NodeID // recorded the span
	Peer     coterie.NodeID // the other side; empty if unknown
	Method   string
	Start    time.Time // by the clock of Node
	Duration time.Duration
	Code     rpc.Code // rpc.OK exactly if the call succeeded
	Error    string   // the first 256 bytes of the error's text
}

// Failed reports whether the call ended with an error.
func (s Span) Failed() bool { return s.Code != rpc.OK }

// Config configures a Recorder.
type Config struct {
	Node     coterie.NodeID // required
	Capacity int            // spans kept; default 4096
	Sample   float64        // share of the traces beginning here that are recorded; default 1, negative is none
}

const (
	defaultCapacity = 4096
	maxErrorBytes   = 256
	flagSampled     = 1
)

// Recorder keeps the newest spans of one node. It is safe for concurrent use.
type Recorder struct {
	cfg Config

	mu       sync.Mutex
	ring     []Span
	recorded uint64
}

// NewRecorder returns an empty Recorder. The error names the wrong fields of Config.
func NewRecorder(cfg Config) (*Recorder, error) {
	v := valid.New("spans: Config.")
	v.Refuse(cfg.Node == "", "Node is required")
	v.Refuse(cfg.Capacity < 0, "Capacity is %d; it must not be negative", cfg.Capacity)
	v.Require(cfg.Sample <= 1, "Sample is %v; it must be at most 1", cfg.Sample)
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Capacity, cfg.Sample = cmp.Or(cfg.Capacity, defaultCapacity), cmp.Or(cfg.Sample, 1)
	return &Recorder{cfg: cfg}, nil
}

// Client is the [rpc.Interceptor] for a client.
func (r *Recorder) Client(ctx context.Context, info rpc.Info, request any, next rpc.Next) (any, error) {
	return r.intercept(ctx, KindClient, &info, request, next)
}

// Server is the [rpc.Interceptor] for a server.
func (r *Recorder) Server(ctx context.Context, info rpc.Info, request any, next rpc.Next) (any, error) {
	return r.intercept(ctx, KindServer, &info, request, next)
}

// Do records local work as a span, and returns its error. Calls with the context of work become children of the span.
func (r *Recorder) Do(ctx context.Context, name string, work func(context.Context) error) error {
	next := func(ctx context.Context, _ any) (any, error) { return nil, work(ctx) }
	_, err := r.intercept(ctx, KindLocal, &rpc.Info{Method: name}, nil, next)
	return err
}

func (r *Recorder) intercept(ctx context.Context, kind Kind, info *rpc.Info, request any, next rpc.Next) (any, error) {
	trace := rpc.TraceOf(ctx)
	first := trace.IsZero()
	if !first && trace.Flags&flagSampled == 0 {
		return next(ctx, request)
	}
	parent, id := trace.SpanID, max(rand.Uint64(), 1)
	binary.BigEndian.PutUint64(trace.SpanID[:], id)
	if first {
		draw := rand.Uint64()
		binary.BigEndian.PutUint64(trace.TraceID[:8], id)
		binary.BigEndian.PutUint64(trace.TraceID[8:], draw)
		if float64(draw>>11) >= r.cfg.Sample*(1<<53) {
			// The trace travels without the flag. Otherwise the next node would decide again, and record a fragment.
			return next(rpc.WithTrace(ctx, trace), request)
		}
		trace.Flags = flagSampled
	}
	ctx = rpc.WithTrace(ctx, trace)
	span := Span{
		Trace: trace.TraceID, ID: trace.SpanID, Parent: parent, Kind: kind,
		Node: r.cfg.Node, Peer: info.Peer, Method: info.Method, Start: time.Now(),
	}
	if kind == KindClient && info.Stream {
		kept := span // Only this copy moves to the heap.
		return rpc.WatchStream(ctx, next, func(err error) { r.end(&kept, err) })
	}
	return rpc.Watch(ctx, request, next, func(err error) { r.end(&span, err) })
}

func (r *Recorder) end(span *Span, err error) {
	span.Duration = time.Since(span.Start)
	if err != nil {
		span.Code = cmp.Or(rpc.CodeOf(err), rpc.Failed)
		span.Error = strings.Clone(strings.ToValidUTF8(wire.Clip(err.Error(), maxErrorBytes), ""))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.ring) < r.cfg.Capacity {
		r.ring = append(r.ring, *span)
	} else {
		r.ring[r.recorded%uint64(len(r.ring))] = *span
	}
	r.recorded++
}

// Spans returns a copy of the kept spans, in the order of their ends.
func (r *Recorder) Spans() []Span {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest := r.recorded % uint64(r.cfg.Capacity)
	return slices.Concat(r.ring[oldest:], r.ring[:oldest])
}

// Metrics counts the spans of a Recorder.
type Metrics struct {
	Recorded uint64 `help:"Spans that were recorded."`
	Evicted  uint64 `help:"Spans that newer spans have replaced."`
}

// Metrics returns the counters.
func (r *Recorder) Metrics() Metrics {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Metrics{Recorded: r.recorded, Evicted: r.recorded - uint64(len(r.ring))}
}
