package rpc

import (
	"context"
	"encoding/hex"
	"fmt"
)

// Trace is the position of a call in a distributed trace, as defined by W3C Trace Context (Level 2). A client's
// call carries the trace of its context to the handler's context. The zero value means no trace. This package makes no
// spans. An Interceptor makes them, as in package spans, and puts the new trace into the context by WithTrace.
type Trace struct {
	TraceID [16]byte
	SpanID  [8]byte // parent-id
	Flags   byte    // 1 is sampled; 2 says that the trace id is random
	State   string  // tracestate, as it came; at most 512 bytes travel
}

const (
	traceSize     = 1 + 16 + 8 + 1
	maxTraceState = 512
)

// IsZero reports whether there is no trace.
func (t Trace) IsZero() bool { return t.TraceID == [16]byte{} }

// definedFlags are the flags sampled and random.
const definedFlags = 1 | 2

// Traceparent returns the header's value, "00-<trace id>-<parent id>-<flags>". Flags other than sampled and random are left
// out, as W3C Trace Context demands of flags that it does not define. OpenTelemetry rejects a header with them.
// Older versions of opentelemetry-go also ignore a header with both defined flags, "03".
func (t Trace) Traceparent() string {
	return fmt.Sprintf("00-%x-%x-%02x", t.TraceID, t.SpanID, t.Flags&definedFlags)
}

// ParseTraceparent reads the value of a traceparent header; State is left empty. It reads the known parts of an unknown
// version (section 3.2.3). An all-zero id is an error.
func ParseTraceparent(s string) (Trace, error) {
	var t Trace
	bad := fmt.Errorf("rpc: traceparent %.80q is malformed", s)
	if len(s) < 55 || s[2] != '-' || s[35] != '-' || s[52] != '-' || s[:2] == "ff" ||
		len(s) > 55 && (s[:2] == "00" || s[55] != '-') {
		return Trace{}, bad
	}
	for i := range 55 {
		if c := s[i]; c != '-' && (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return Trace{}, bad
		}
	}
	var version, flags [1]byte
	for _, part := range []struct {
		to   []byte
		from string
	}{{version[:], s[:2]}, {t.TraceID[:], s[3:35]}, {t.SpanID[:], s[36:52]}, {flags[:], s[53:55]}} {
		if _, err := hex.Decode(part.to, []byte(part.from)); err != nil {
			return Trace{}, bad
		}
	}
	t.Flags = flags[0]
	if t.TraceID == [16]byte{} || t.SpanID == [8]byte{} {
		return Trace{}, bad
	}
	return t, nil
}

func (t Trace) appendBinary(b []byte) []byte {
	b = append(b, 0)
	b = append(append(b, t.TraceID[:]...), t.SpanID[:]...)
	return append(b, t.Flags)
}

// setBinary decodes the format of appendBinary.
func setBinary(t *Trace, p []byte) {
	if len(p) < traceSize {
		return
	}
	copy(t.TraceID[:], p[1:])
	copy(t.SpanID[:], p[17:])
	t.Flags = p[25]
}

type traceKey struct{}

// traceContext costs one allocation, where context.WithValue would cost two.
type traceContext struct {
	context.Context
	trace Trace
}

func (c *traceContext) Value(key any) any {
	if _, ok := key.(traceKey); ok {
		return &c.trace
	}
	return c.Context.Value(key)
}

// WithTrace returns a context whose calls carry the trace.
func WithTrace(ctx context.Context, t Trace) context.Context {
	return &traceContext{ctx, t}
}

// TraceOf returns the trace of a context. A handler's context has the trace of its caller.
func TraceOf(ctx context.Context) Trace {
	if t, ok := ctx.Value(traceKey{}).(*Trace); ok {
		return *t
	}
	return Trace{}
}
