package tcp

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// Metrics counts the work of a Transport since it started.
type Metrics struct {
	Sent          uint64 `help:"Payloads that were written to peers."`
	SentBytes     uint64 `help:"Bytes that were written to peers, with framing."`
	Writes        uint64 `help:"Writes to a connection. Payloads that wait together share one write."`
	Received      uint64 `help:"Payloads that arrived whole."`
	ReceivedBytes uint64 `help:"Bytes of the received payloads, without framing."`
	Unhandled     uint64 `help:"Payloads that arrived while there was no handler."`

	Dropped uint64 `help:"Payloads that were dropped, the oldest first, because a peer's queue was full."`
	Lost    uint64 `help:"Payloads in a write that failed. Some of them may have arrived."`

	Dials      uint64 `help:"Attempts to connect."`
	DialErrors uint64 `help:"Attempts to connect that failed or were rejected."`
	Broken     uint64 `help:"Outgoing connections that ended unexpectedly."`
	Accepted   uint64 `help:"Connections of peers that were let in."`
	Replaced   uint64 `help:"Connections that were closed because the same peer made a newer connection."`
	Connected  int    `help:"Peers that are connected to this node."`
	Duplicates uint64 `help:"Times that a peer connected while another process with its name was running."`

	// These count rejected and closed incoming connections, and rejected frames, by reason.
	Strangers         uint64 `help:"Connections of nodes that are not among the peers, or that look for another node."`
	BadCertificates   uint64 `help:"Connections with a missing, wrong, expired or revoked certificate, an older TLS, or no TLS."`
	HandshakeTimeouts uint64 `help:"Connections that did not complete their handshake in time."`
	OverLimit         uint64 `help:"Connections over MaxConns or MaxHandshakes."`
	IdleTimeouts      uint64 `help:"Connections of either direction that fell silent or made no progress."`
	TooLarge          uint64 `help:"Frames that claim to be larger than MaxPayload."`
	BadFrames         uint64 `help:"Frames with a wrong format, kind, checksum or hello, and frames that were cut off."`
}

// counters are Metrics under construction.
type counters struct {
	sent, sentBytes, writes, received, receivedBytes, unhandled atomic.Uint64
	lost, dials, dialErrors, broken, accepted, replaced         atomic.Uint64
	strangers, badCertificates, handshakeTimeouts, overLimit    atomic.Uint64
	idleTimeouts, tooLarge, badFrames, duplicates               atomic.Uint64
}

// Metrics returns the counters.
func (t *Transport) Metrics() Metrics {
	c := &t.counters
	m := Metrics{
		Sent: c.sent.Load(), SentBytes: c.sentBytes.Load(), Writes: c.writes.Load(),
		Received: c.received.Load(), ReceivedBytes: c.receivedBytes.Load(), Unhandled: c.unhandled.Load(),
		Lost: c.lost.Load(), Dials: c.dials.Load(), DialErrors: c.dialErrors.Load(), Broken: c.broken.Load(),
		Accepted: c.accepted.Load(), Replaced: c.replaced.Load(),
		Strangers: c.strangers.Load(), BadCertificates: c.badCertificates.Load(),
		HandshakeTimeouts: c.handshakeTimeouts.Load(), OverLimit: c.overLimit.Load(),
		IdleTimeouts: c.idleTimeouts.Load(), TooLarge: c.tooLarge.Load(), BadFrames: c.badFrames.Load(),
		Duplicates: c.duplicates.Load(),
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m.Connected = len(t.inbound)
	m.Dropped = t.removedDropped
	for _, p := range *t.peers.Load() {
		m.Dropped += p.queue.droppedFrames()
	}
	return m
}

// Reasons to turn a connection away.
var (
	errStranger  = errors.New("not among the peers")
	errElsewhere = errors.New("not the node looked for")
	errOverLimit = errors.New("too many connections")
	errReplaced  = errors.New("replaced by a newer connection")
	errRenewed   = errors.New("replaced by a connection with a renewed certificate")
	errExpired   = errors.New("the peer's certificate has expired")
)

// countHandshake counts why a connection was rejected before it was let in.
func (c *counters) countHandshake(err error) {
	switch {
	case errors.Is(err, errOverLimit):
		c.overLimit.Add(1)
	case errors.Is(err, errStranger), errors.Is(err, errElsewhere):
		c.strangers.Add(1)
	case isTimeout(err):
		c.handshakeTimeouts.Add(1)
	case errors.Is(err, errTLS), errors.Is(err, transport.ErrIdentity):
		c.badCertificates.Add(1)
	default:
		c.countStream(err)
	}
}

// countStream counts why a connection that was let in ended.
func (c *counters) countStream(err error) {
	var format *coterie.FormatError
	switch {
	case errors.Is(err, errExpired), errors.Is(err, transport.ErrRevoked):
		c.badCertificates.Add(1)
	case isTimeout(err):
		c.idleTimeouts.Add(1)
	case errors.Is(err, frame.ErrTooLarge):
		c.tooLarge.Add(1)
	case errors.Is(err, frame.ErrBad), errors.Is(err, wire.ErrMalformed), errors.As(err, &format):
		c.badFrames.Add(1)
	}
}

func isTimeout(err error) bool {
	var timeout net.Error
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) ||
		errors.As(err, &timeout) && timeout.Timeout()
}

// errTLS is the error of a failed TLS handshake.
var errTLS = errors.New("tls handshake")
