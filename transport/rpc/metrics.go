package rpc

import (
	"errors"
	"math/bits"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/histogram"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// MethodMetrics counts the calls of one method. A rate is the difference of two snapshots over the time between them.
type MethodMetrics struct {
	Calls    uint64        `help:"Calls that have ended."`
	Errors   uint64        `help:"Calls that ended with an error. At a client, Close of a stream is not an error."`
	Running  int64         `help:"Calls in progress."`
	Duration time.Duration `metric:"counter" help:"The sum of the times of all ended calls. A server counts from the arrival of the request."`

	// Histogram counts the finished calls by duration. Element 0 counts calls under 1 microsecond, and element i those
	// from 2^(i-1) to under 2^i microseconds. The last element also counts all longer calls.
	Histogram [32]uint64 `metric:"-"`

	Retries uint64 `help:"Tries of a client after the first try."`
	Hedges  uint64 `help:"Tries that a client sent while another try was in flight."`

	// Latency holds the durations of the finished calls, with quantiles within 3.2%. It is a copy that no longer changes.
	// Snapshots may share it, so clone it before you merge into it. It is nil, which reads as empty, until a call ends.
	// It is a [*github.com/coterie-go/coterie/transport/metrics.Histogram].
	Latency *histogram.Histogram `help:"Time that an ended call took."`
}

// meter is MethodMetrics under construction.
type meter struct {
	running         atomic.Int64
	failures        atomic.Uint64
	nanos           atomic.Int64
	retries, hedges atomic.Uint64
	histogram       [32]atomic.Uint64
	latency         histogram.Histogram
}

func (m *meter) observe(d time.Duration, failed bool) {
	if failed {
		m.failures.Add(1)
	}
	m.nanos.Add(int64(d))
	m.latency.Record(d)
	m.histogram[min(bits.Len64(uint64(max(d, 0)/time.Microsecond)), len(m.histogram)-1)].Add(1)
}

func (m *meter) metrics() MethodMetrics {
	out := MethodMetrics{
		Errors: m.failures.Load(), Running: m.running.Load(), Duration: time.Duration(m.nanos.Load()),
		Retries: m.retries.Load(), Hedges: m.hedges.Load(), Latency: m.latency.Snapshot(),
	}
	for i := range m.histogram {
		out.Histogram[i] = m.histogram[i].Load()
		out.Calls += out.Histogram[i]
	}
	return out
}

// ServerMetrics counts the work of a Server since it was made.
type ServerMetrics struct {
	Methods   map[string]MethodMetrics `metric:"label=method"` // by name
	Connected int                      `help:"Connections that are open."`
	Accepted  uint64                   `help:"Connections that were let in."`

	Canceled       uint64 `help:"Calls whose caller gave up."`
	Panics         uint64 `help:"Handlers that panicked."`
	Repeats        uint64 `help:"Requests that were not executed, because they had been executed before."`
	RefusedRepeats uint64 `help:"Requests that were rejected, because the server could not tell whether it had executed them."`

	// These count rejected requests and closed connections, by reason.
	UnknownMethods    uint64 `help:"Requests for a method that does not exist."`
	Overloaded        uint64 `help:"Requests over MaxCalls and MaxQueue."`
	TooLarge          uint64 `help:"Requests and frames over MaxMessage."`
	BadFrames         uint64 `help:"Frames with a wrong format, kind, checksum or body, and messages without credit."`
	BadCertificates   uint64 `help:"TLS handshakes that failed: a missing, expired, revoked or wrong certificate, an older TLS, or no TLS."`
	Strangers         uint64 `help:"Clients that looked for another node."`
	OverLimit         uint64 `help:"Connections over MaxConns or MaxHandshakes."`
	HandshakeTimeouts uint64 `help:"Connections that did not complete their handshake in time."`
	IdleTimeouts      uint64 `help:"Connections that fell silent or made no progress."`
}

// counters are ServerMetrics under construction.
type counters struct {
	accepted, canceled, panics, repeats, rejectedRepeats           atomic.Uint64
	unknownMethods, overloaded, tooLarge, badFrames                atomic.Uint64
	badCertificates, strangers, overLimit, handshakes, idleTimeout atomic.Uint64
}

// Metrics returns the counters.
func (s *Server) Metrics() ServerMetrics {
	c := &s.counters
	m := ServerMetrics{
		Methods: make(map[string]MethodMetrics), Accepted: c.accepted.Load(), Canceled: c.canceled.Load(),
		Panics: c.panics.Load(), Repeats: c.repeats.Load(), RefusedRepeats: c.rejectedRepeats.Load(),
		UnknownMethods: c.unknownMethods.Load(), Overloaded: c.overloaded.Load(), TooLarge: c.tooLarge.Load(),
		BadFrames: c.badFrames.Load(), BadCertificates: c.badCertificates.Load(), Strangers: c.strangers.Load(),
		OverLimit: c.overLimit.Load(), HandshakeTimeouts: c.handshakes.Load(), IdleTimeouts: c.idleTimeout.Load(),
	}
	for name, method := range *s.methods.Load() {
		if name != methodSession {
			m.Methods[name] = method.metrics()
		}
	}
	m.Connected = int(s.open.Load())
	return m
}

// count counts why a connection ended.
func (c *counters) count(err error) {
	var format *coterie.FormatError
	switch {
	case errors.Is(err, errTLS) && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, net.ErrClosed),
		errors.Is(err, transport.ErrIdentity), errors.Is(err, errExpired), errors.Is(err, transport.ErrRevoked):
		c.badCertificates.Add(1)
	case errors.Is(err, errHandshake):
		c.handshakes.Add(1)
	case errors.Is(err, errElsewhere):
		c.strangers.Add(1)
	case errors.Is(err, errSilent):
		c.idleTimeout.Add(1)
	case errors.Is(err, frame.ErrTooLarge):
		c.tooLarge.Add(1)
	case errors.Is(err, frame.ErrBad), errors.Is(err, errProtocol), errors.Is(err, errCredit),
		errors.Is(err, wire.ErrMalformed), errors.As(err, &format):
		c.badFrames.Add(1)
	}
}

// ClientMetrics counts the work of a Client, and of all Clients made by its With, since the first was made.
type ClientMetrics struct {
	Methods    map[string]MethodMetrics `metric:"label=method"` // by name
	Dials      uint64                   `help:"Attempts to connect."`
	DialErrors uint64                   `help:"Attempts to connect that failed."`
	Broken     uint64                   `help:"Connections that ended unexpectedly."`
}
