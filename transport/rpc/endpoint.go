package rpc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
)

// endpointFormat is the first byte of every payload of an Endpoint: then come the kind and the body of a frame.
const endpointFormat = 1

// Endpoint carries calls over a coterie.Transport, such as a channel of a transport.Mux. A Server answers the incoming
// calls. The outgoing calls come from the Clients that have the Endpoint in their config, one for each peer. Semantics
// define the effect of lost and repeated messages: a repeated or late request is not executed again, unless the call is
// AtLeastOnce. Every method is safe for concurrent use.
type Endpoint struct {
	transport coterie.Transport
	server    *Server
	malformed atomic.Uint64
	prefix    groupname.Prefix // the prefix of ServerConfig.Group
	warned    notice.Limiter

	mu      sync.Mutex // guards the fields below
	next    uint64
	calls   map[uint64]*datagramCall // the calls that the clients wait for
	running map[remoteCall]*call     // the calls that the server runs
	closed  bool
}

type datagramCall struct {
	to coterie.NodeID
	w  *waiter
}

// remoteCall names a call of another node.
type remoteCall struct {
	from coterie.NodeID
	id   uint64
}

// NewEndpoint takes over a transport: it sets its handler. The server may be nil on a node that only makes calls.
func NewEndpoint(t coterie.Transport, s *Server) *Endpoint {
	e := &Endpoint{
		transport: t, server: s, next: rand.Uint64() >> 1, // random, to differ from the numbers of an earlier incarnation
		calls: make(map[uint64]*datagramCall), running: make(map[remoteCall]*call),
	}
	if s != nil {
		e.prefix = groupname.PrefixOf(s.cfg.Group)
		s.mu.Lock()
		s.endpoints[e] = struct{}{}
		s.mu.Unlock()
	}
	t.Receive(e.receive)
	return e
}

// Malformed returns the number of received payloads that do not have the format of an Endpoint, or come from another group.
func (e *Endpoint) Malformed() uint64 { return e.malformed.Load() }

// Close stops receiving from the transport, which stays open. Outgoing calls in flight return
// coterie.ErrUnknownOutcome, and the contexts of running handlers end. Closing twice is harmless.
func (e *Endpoint) Close() error {
	e.transport.Receive(nil)
	e.mu.Lock()
	e.closed = true
	calls := e.calls
	e.calls = nil
	e.mu.Unlock()
	for _, each := range calls {
		each.w.err = fmt.Errorf("rpc: endpoint: %w (%w)", coterie.ErrClosed, coterie.ErrUnknownOutcome)
		each.w.done <- struct{}{}
	}
	e.cancelRunning()
	if e.server != nil {
		e.server.mu.Lock()
		delete(e.server.endpoints, e)
		e.server.mu.Unlock()
	}
	return nil
}

func (e *Endpoint) cancelRunning() {
	e.mu.Lock()
	running := make([]*call, 0, len(e.running))
	for _, c := range e.running {
		running = append(running, c)
	}
	e.mu.Unlock()
	for _, c := range running {
		c.cancel(context.Canceled)
	}
}

// receive is the transport's handler: it does not block.
func (e *Endpoint) receive(from coterie.NodeID, payload []byte) {
	payload, err := e.prefix.Cut(payload)
	if err != nil && e.warned.Due(string(from)) { // only an Endpoint with a server has a name
		e.server.cfg.Log.Warn("rpc: peer refused", "node", e.transport.LocalID(), "peer", from, "err", err)
	}
	if err != nil || len(payload) < 2 || payload[0] != endpointFormat {
		e.malformed.Add(1)
		return
	}
	switch body := payload[2:]; payload[1] {
	case kindRequest:
		err = e.request(from, body)
	case kindResponse:
		err = e.response(from, body)
	case kindCancel:
		var n note
		if n, err = decodeNote(body, false); err == nil {
			e.mu.Lock()
			c := e.running[remoteCall{from, n.id}]
			e.mu.Unlock()
			if c != nil {
				e.server.counters.canceled.Add(1)
				c.cancel(context.Canceled)
			}
		}
	default:
		err = errProtocol
	}
	if err != nil {
		e.malformed.Add(1)
	}
}

func (e *Endpoint) request(from coterie.NodeID, body []byte) error {
	var q request
	if err := q.decode(body); err != nil {
		return err
	}
	if e.server == nil {
		_ = e.send(from, &response{id: q.id, err: rejection(UnknownMethod, "no server at %s", e.transport.LocalID())})
		return nil
	}
	if q.window > 0 {
		_ = e.send(from, &response{id: q.id, err: rejection(UnknownMethod, "an Endpoint carries no streams")})
		return nil
	}
	c, failure := e.server.newCall(&q, e, time.Now())
	if failure != nil {
		_ = e.send(from, &response{id: q.id, err: failure})
		return nil
	}
	c.peer = from
	key := remoteCall{from, q.id}
	e.mu.Lock()
	if e.closed || e.running[key] != nil { // the same request once more
		e.mu.Unlock()
		return nil
	}
	e.running[key] = c
	e.mu.Unlock()
	if failure := e.server.start(c); failure != nil {
		e.quiet(c)
		_ = e.send(from, &response{id: q.id, err: failure})
	}
	return nil
}

func (e *Endpoint) quiet(c *call) {
	e.mu.Lock()
	delete(e.running, remoteCall{c.peer, c.id})
	e.mu.Unlock()
}

func (e *Endpoint) answer(c *call, buf []byte, failure *Error, payload []byte) []byte {
	e.quiet(c)
	p := response{id: c.id, err: failure, payload: payload}
	if failure != nil {
		p.payload = nil
	}
	if err := e.send(c.peer, &p); err != nil {
		_ = e.send(c.peer, &response{id: c.id, err: &Error{Code: TooLarge, Message: clip("rpc: answer: "+err.Error(), 1<<10)}})
	}
	return buf
}

// begin starts a payload of about so many bytes.
func (e *Endpoint) begin(kind byte, size int) []byte {
	return append(append(make([]byte, 0, len(e.prefix)+size), e.prefix...), endpointFormat, kind)
}

func (e *Endpoint) send(to coterie.NodeID, p *response) error {
	b := e.begin(kindResponse, 32+len(p.payload))
	return e.transport.Send(to, append(p.appendHead(b), p.payload...))
}

func (e *Endpoint) response(from coterie.NodeID, body []byte) error {
	var p response
	if err := p.decode(body); err != nil {
		return err
	}
	e.mu.Lock()
	each := e.calls[p.id]
	if each == nil || each.to != from {
		e.mu.Unlock()
		return nil // given up, or answered before
	}
	delete(e.calls, p.id)
	e.mu.Unlock()
	each.w.reply = p
	each.w.done <- struct{}{}
	return nil
}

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
	e := l.on
	defer l.under.Add(-1)
	if n := l.under.Add(1); n > int64(l.core.cfg.MaxCalls) {
		return nil, fmt.Errorf("rpc: %d calls in progress: %w", n-1, coterie.ErrOverloaded)
	}
	w := &waiter{done: make(chan struct{}, 1)}
	e.mu.Lock()
	if l.core.ctx.Err() != nil {
		e.mu.Unlock()
		return nil, fmt.Errorf("rpc: client: %w", coterie.ErrClosed)
	}
	if e.closed {
		e.mu.Unlock()
		return nil, fmt.Errorf("rpc: endpoint: %w", coterie.ErrClosed)
	}
	e.next++
	q.id = e.next
	e.calls[q.id] = &datagramCall{to: l.to, w: w}
	e.mu.Unlock()
	if deadline, ok := callCtx.Deadline(); ok {
		q.timeout = uint64(max(time.Until(deadline)/time.Microsecond, 1))
	}
	b := e.begin(kindRequest, 64+len(q.method)+len(q.payload))
	if err := e.transport.Send(l.to, append(q.appendHead(b), q.payload...)); err != nil {
		e.forget(q.id)
		if errors.Is(err, transport.ErrTooLarge) {
			return nil, fmt.Errorf("%w: %w", ErrTooLarge, err) // no other try would fare better
		}
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	var err error
	select {
	case <-w.done:
		if w.err != nil {
			return nil, w.err
		}
		if w.reply.err != nil {
			return nil, w.reply.err
		}
		return w.reply.payload, nil
	case <-l.core.ctx.Done():
		err = fmt.Errorf("rpc: client: %w (%w)", coterie.ErrClosed, coterie.ErrUnknownOutcome)
	case <-tryCtx.Done():
		err = fmt.Errorf("rpc: call %s: %w (%w)", q.method, tryCtx.Err(), coterie.ErrUnknownOutcome)
	}
	e.forget(q.id)
	if callCtx.Err() != nil || l.core.ctx.Err() != nil {
		l.cancel(q)
	}
	return nil, err
}

// cancel tells the server that the caller has given up a call.
func (l *endpointLink) cancel(q *request) {
	_ = l.on.transport.Send(l.to, wire.AppendUvarint(l.on.begin(kindCancel, 16), q.id))
}

func (e *Endpoint) forget(id uint64) {
	e.mu.Lock()
	delete(e.calls, id)
	e.mu.Unlock()
}
