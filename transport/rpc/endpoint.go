package rpc

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/wire"
)

// endpointFormat is the first byte of every payload of an Endpoint: then come the kind and the body of a frame.
const endpointFormat = 1

// Endpoint carries calls over a coterie.Transport, such as a channel of a transport.Mux. A Server answers the incoming
// calls. The outgoing calls come from the Clients that have the Endpoint in their config, one for each peer. Semantics
// define the effect of lost and repeated messages: a repeated or late request is not executed again, unless the call is
// AtLeastOnce. Every method is safe for concurrent use.
//
// An Endpoint keeps only as many bytes in flight to a peer as the link carries in about 250 ms, and at least 256 KiB. Further
// calls wait. So a bulk load leaves room for the heartbeats of other protocols on the same transport.
type Endpoint struct {
	transport coterie.Transport
	server    *Server
	malformed atomic.Uint64
	next      atomic.Uint64    // the id of the last outgoing call, below inquiryBit
	group     groupname.Filter // see ServerConfig.Group
	order     *resend.Order    // nil unless the transport permits early checks; see endpointearly.go
	warned    notice.Limiter

	mu      sync.Mutex               // guards the fields below
	swept   time.Time                // when the unused flows were last dropped
	calls   map[uint64]*datagramCall // the calls that the clients wait for
	flows   map[coterie.NodeID]*flow // to the peers that were called lately
	running map[remoteCall]*call     // the calls that the server runs
	leaving map[remoteCall]bool      // see noteLongResponse
	closed  bool
}

// remoteCall names a call of another node.
type remoteCall struct {
	from coterie.NodeID
	id   uint64
}

// NewEndpoint takes over a transport: it sets its handler. The server may be nil on a node that only makes calls.
//
// The Endpoint has the name in the server's ServerConfig.Group. So a node that only calls a named group needs a Server with that
// name too, although it registers no handlers. If an unnamed server takes over the address of a peer, it can execute
// AtLeastOnce calls until its first response arrives.
func NewEndpoint(t coterie.Transport, s *Server) *Endpoint {
	e := &Endpoint{
		transport: t, server: s, order: resend.OrderOf(t),
		calls: make(map[uint64]*datagramCall), flows: make(map[coterie.NodeID]*flow), running: make(map[remoteCall]*call),
		leaving: make(map[remoteCall]bool),
	}
	e.next.Store(rand.Uint64() >> 3) // random, to differ from the numbers of an earlier incarnation
	if s != nil {
		e.group = groupname.NewFilter(s.cfg.Group, s.cfg.UnsafeAcceptUnnamed)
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
	for _, c := range e.calls {
		err := fmt.Errorf("rpc: endpoint: %w", coterie.ErrClosed)
		if !c.sent.IsZero() {
			err = errkind.Unknown(err)
		}
		e.finish(c, err)
	}
	e.mu.Unlock()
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
	payload, err := e.group.Cut(payload)
	if err != nil {
		e.rejectForeign(from, payload, err)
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
		_ = e.send(from, e.answerProbe(from, q.id))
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

// answerProbe rejects a request for a stream, unless it is an inquiry about a call that is running. See encodeProbe.
func (e *Endpoint) answerProbe(from coterie.NodeID, id uint64) *response {
	e.mu.Lock()
	defer e.mu.Unlock()
	key := remoteCall{from, id &^ inquiryBit}
	if id&inquiryBit != 0 && (e.running[key] != nil || e.leaving[key]) {
		return &response{id: id}
	}
	return &response{id: id, err: rejection(UnknownMethod, "an Endpoint carries no streams")}
}

func (e *Endpoint) quiet(c *call) {
	e.mu.Lock()
	delete(e.running, remoteCall{c.peer, c.id})
	e.mu.Unlock()
}

func (e *Endpoint) answer(c *call, buf []byte, failure *Error, payload []byte) []byte {
	defer e.quiet(c) // an inquiry must find the call until its response is on the link
	// The client of a slow link may still wait. It must try again, and not take the result of a handler that was cut short.
	if c.tag == (tag{}) && !c.deadline.IsZero() && !time.Now().Before(c.deadline) {
		failure = toError(context.DeadlineExceeded)
	}
	p := response{id: c.id, err: failure, payload: payload}
	if failure != nil {
		p.payload = nil
	}
	e.noteLongResponse(remoteCall{c.peer, c.id}, len(p.payload))
	if err := e.send(c.peer, &p); err != nil {
		_ = e.send(c.peer, &response{id: c.id, err: &Error{Code: TooLarge, Message: wire.Clip("rpc: answer: "+err.Error(), 1<<10)}})
	}
	return buf
}

// begin starts a payload of about so many bytes.
func (e *Endpoint) begin(kind byte, size int) []byte {
	return append(append(make([]byte, 0, len(e.group.Prefix)+size), e.group.Prefix...), endpointFormat, kind)
}

func (e *Endpoint) send(to coterie.NodeID, p *response) error {
	b := e.begin(kindResponse, 32+len(p.payload))
	return e.transport.Send(to, append(p.appendHead(b), p.payload...))
}
