package rpc

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
)

// endpointLink carries a client's calls over an Endpoint.
type endpointLink struct {
	core  *clientCore
	on    *Endpoint
	to    coterie.NodeID
	under atomic.Int64 // calls in flight
}

func newEndpointLink(c *clientCore) *endpointLink {
	return &endpointLink{core: c, on: c.cfg.Endpoint, to: c.cfg.Peer}
}

func (l *endpointLink) close() { l.core.cancel() }

func (l *endpointLink) call(tryCtx, callCtx context.Context, q *request) ([]byte, error) {
	defer l.under.Add(-1)
	if n := l.under.Add(1); n > int64(l.core.cfg.MaxCalls) {
		return nil, fmt.Errorf("rpc: %d calls in progress: %w", n-1, coterie.ErrOverloaded)
	}
	if l.core.ctx.Err() != nil {
		return nil, fmt.Errorf("rpc: client: %w", coterie.ErrClosed)
	}
	if err := l.awaitName(tryCtx); err != nil {
		return nil, err
	}
	c := l.encode(callCtx, q)
	if err := l.on.start(c); err != nil {
		return nil, err
	}
	ended := l.wait(tryCtx, c)
	switch {
	case ended == nil:
		return l.outcome(q, c)
	case !l.on.forget(c):
		return nil, unsentError(ended)
	case errors.Is(ended, coterie.ErrClosed):
		l.cancel(q)
		return nil, errkind.Unknown(ended)
	case callCtx.Err() != nil:
		l.cancel(q)
	}
	return nil, fmt.Errorf("rpc: call %s: %w", q.method, errkind.Unknown(ended))
}

// outcome returns the result of a try that the Endpoint has finished.
func (l *endpointLink) outcome(q *request, c *datagramCall) ([]byte, error) {
	switch {
	case errors.Is(c.err, errTryTimeout) && !c.tagged:
		l.cancel(q) // no later try asks for the response
		return nil, c.err
	case c.err != nil:
		return nil, c.err
	case c.reply.err != nil:
		return nil, c.reply.err
	}
	return c.reply.payload, nil
}

// unsentError is the error of a request that has waited for room in the window until its call ended.
func unsentError(cause error) error {
	if errors.Is(cause, coterie.ErrClosed) {
		return cause
	}
	return fmt.Errorf("%w: the link is saturated, or the server is silent: %w", ErrUnreachable, cause)
}

// sendError is the error of a request that the transport has rejected.
func sendError(err error) error {
	if errors.Is(err, transport.ErrTooLarge) {
		return fmt.Errorf("%w: %w", ErrTooLarge, err) // no other try would fare better
	}
	return fmt.Errorf("%w: %w", ErrUnreachable, err)
}

// encode gives a request its number and its timeout.
func (l *endpointLink) encode(callCtx context.Context, q *request) *datagramCall {
	q.id = l.on.next.Add(1)
	c := &datagramCall{
		id: q.id, to: l.to, tagged: q.tag != (tag{}), tryTimeout: q.tryTimeout, repeats: q.repeats, done: make(chan struct{}, 1),
	}
	if c.tagged {
		c.sentFlag, _ = callCtx.Value(callopt.SentKey{}).(*atomic.Bool)
	}
	deadline, limited := callCtx.Deadline()
	left := time.Until(deadline)
	// Without a tag, the server sees each try as a call of its own.
	if !c.tagged && q.tryTimeout > 0 && (!limited || q.tryTimeout < left) {
		left = q.tryTimeout
		limited = true
		c.cutShort = true
	}
	if limited {
		q.timeout = uint64(max(left/time.Microsecond, 1))
	}
	c.payload = append(q.appendHead(l.on.begin(kindRequest, 64+len(q.method)+len(q.payload))), q.payload...)
	return c
}

// wait returns nil when the call has its outcome. Otherwise it returns the reason to stop waiting.
func (l *endpointLink) wait(ctx context.Context, c *datagramCall) error {
	timer := time.NewTimer(c.interval())
	defer timer.Stop()
	for {
		select {
		case <-c.done:
			return nil
		case <-l.core.ctx.Done():
			return fmt.Errorf("rpc: client: %w", coterie.ErrClosed)
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
			timer.Reset(l.on.check(c))
		}
	}
}

// cancel tells the server that the caller has given up a call.
func (l *endpointLink) cancel(q *request) {
	_ = l.on.transport.Send(l.to, wire.AppendUvarint(l.on.begin(kindCancel, 16), q.id))
}
