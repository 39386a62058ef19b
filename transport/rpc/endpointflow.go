package rpc

import (
	"cmp"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/resend"
)

// The outgoing calls of an Endpoint pass these states:
//
//  1. The request waits for room in the window to its peer.
//  2. It is in flight. After Options.TryTimeout the call probes the peer.
//  3. The peer has responded to a probe, so the request is lost, or its handler is slow. The try ends. But before a
//     long request of a session is sent again, an inquiry asks the server whether the handler is running.
//
// The response to a later request also ends state 2, but proves no loss: handlers finish in any order, so the missing response
// may be queued on the link. After Options.TryTimeout such a call sends an inquiry, whose response queues behind it.
//
// Some transports permit a check before Options.TryTimeout; see endpointearly.go.

const (
	// queueDelay is a quarter of the default election timeout of the protocols that may share the transport.
	queueDelay = 250 * time.Millisecond
	// leastProbeInterval spaces the probes of many overdue calls to one peer.
	leastProbeInterval = 10 * time.Millisecond
	// flowLifetime is how long an Endpoint keeps its measurements of a peer that gets no calls.
	flowLifetime = time.Minute
	// longRequest is the size in bytes from which a copy costs clearly more than an inquiry.
	longRequest = 512
	// inquiryBit marks the id of an inquiry. The other bits are the id of the call.
	inquiryBit = 1 << 62
)

// flow is the state of the link to one peer.
type flow struct {
	*resend.Link
	calls     int       // in Endpoint.calls
	used      time.Time // when the last call began
	responded bool      // the peer has sent a response that the group's filter accepts; see mayCall

	usual       resend.Timer // measures whole calls, with their handlers; the Link also measures probes
	nextInquiry time.Time    // see inquireEarly
	lostAt      time.Time    // when an early check has last found a loss
}

func newLink() *resend.Link { return resend.NewLink(leastProbeInterval, queueDelay) }

// datagramCall is one try of an outgoing call. Endpoint.mu guards the fields from flow on.
type datagramCall struct {
	id         uint64
	to         coterie.NodeID
	payload    []byte
	tagged     bool          // the server deduplicates the call
	cutShort   bool          // the server ends the handler after tryTimeout
	tryTimeout time.Duration // see request.tryTimeout
	done       chan struct{} // has capacity 1; signals that reply or err is set
	sentFlag   *atomic.Bool  // see callopt.SentKey; may be nil
	repeats    int           // the earlier tries of the call

	flow    *flow
	early   earlyCheck
	sent    time.Time // zero while the request waits
	overdue bool      // tryTimeout has passed since then
	reply   response
	err     error
}

// overdueAfter is the age from which the request may count as lost.
func (c *datagramCall) overdueAfter() time.Duration {
	if c.checksEarly() {
		return c.early.after
	}
	return c.tryTimeout
}

// interval is the time until the next check. A call without a timeout may need probes too, to find room in the window.
func (c *datagramCall) interval() time.Duration {
	if c.checksEarly() {
		return c.earlyInterval(time.Now())
	}
	return cmp.Or(c.tryTimeout, datagramTimeout)
}

// outgoing is a payload that must be sent after Endpoint.mu is released, because a transport may call a handler at once.
type outgoing struct {
	payload []byte
	call    *datagramCall // nil for a probe or an inquiry
}

// start registers a call, and sends its request if the window has room.
func (e *Endpoint) start(c *datagramCall) error {
	now := time.Now()
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return fmt.Errorf("rpc: endpoint: %w", coterie.ErrClosed)
	}
	c.flow = e.flowTo(now, c.to)
	c.flow.calls++
	if e.order.Permits() {
		c.planEarlyCheck(now, e.order)
	}
	e.calls[c.id] = c
	var room [1]outgoing
	out := c.offer(now, room[:0])
	if len(out) == 0 {
		out = e.probe(now, c.flow, out)
	}
	e.mu.Unlock()
	e.transmit(c.to, out)
	return nil
}

func (e *Endpoint) flowTo(now time.Time, peer coterie.NodeID) *flow {
	f := e.flows[peer]
	if f == nil {
		if now.Sub(e.swept) > flowLifetime {
			e.swept = now
			maps.DeleteFunc(e.flows, func(_ coterie.NodeID, f *flow) bool { return f.calls == 0 && now.Sub(f.used) > flowLifetime })
		}
		f = &flow{Link: newLink(), usual: resend.Timer{First: leastProbeInterval}}
		e.flows[peer] = f
	}
	f.used = now
	return f
}

func (c *datagramCall) offer(now time.Time, out []outgoing) []outgoing {
	if !c.flow.Offer(now, c.id, len(c.payload)) {
		return out
	}
	c.sent = now
	if c.sentFlag != nil {
		c.sentFlag.Store(true)
	}
	return append(out, outgoing{c.payload, c})
}

func (e *Endpoint) probe(now time.Time, f *flow, out []outgoing) []outgoing {
	id, due := f.Probe(now)
	if !due {
		return out
	}
	return append(out, outgoing{payload: e.encodeProbe(id)})
}

// encodeProbe encodes a probe or an inquiry as a request for a stream. An Endpoint responds to that at once, without a handler.
func (e *Endpoint) encodeProbe(id uint64) []byte {
	q := request{id: id, window: 1}
	return q.appendHead(e.begin(kindRequest, 16))
}

func (e *Endpoint) transmit(to coterie.NodeID, out []outgoing) {
	for _, o := range out {
		if err := e.transport.Send(to, o.payload); err != nil {
			e.rejected(to, o.call, sendError(err))
		}
	}
}

// rejected ends a call whose request the transport has rejected. For a rejected probe, c is nil. No response can then make room
// in the window, so the waiting calls end, and the flow begins again.
func (e *Endpoint) rejected(to coterie.NodeID, c *datagramCall, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c != nil {
		e.finish(c, err)
		return
	}
	for _, c := range e.calls {
		if c.to == to && c.sent.IsZero() {
			e.finish(c, err)
		}
	}
	if f := e.flows[to]; f != nil {
		f.Link = newLink()
	}
}

// check looks for the loss of a request that has no response yet. It returns the time until the next check.
func (e *Endpoint) check(c *datagramCall) time.Duration {
	now, next := time.Now(), c.interval()
	var out []outgoing
	e.mu.Lock()
	switch age, limit := now.Sub(c.sent), c.overdueAfter(); {
	case c.sent.IsZero():
		out = e.probe(now, c.flow, out)
	case c.tryTimeout == 0:
	case age < limit:
		next = limit - age
	case c.checksEarly() && age < c.tryTimeout:
		out = e.inquireEarly(now, c, out)
	case c.flow.InFlight(c.id):
		c.overdue = true
		out = e.probe(now, c.flow, out)
	default:
		c.overdue = true
		out = e.inquire(c, out)
	}
	e.mu.Unlock()
	e.transmit(c.to, out)
	return next
}

// waitsForHandler reports whether a try should go on while its handler is running.
// After an early check the handler is likely to finish soon, and an ended try would miss its response.
func (c *datagramCall) waitsForHandler() bool {
	return c.tagged && (len(c.payload) >= longRequest || c.checksEarly())
}

func (e *Endpoint) inquire(c *datagramCall, out []outgoing) []outgoing {
	return append(out, outgoing{payload: e.encodeProbe(c.id | inquiryBit)})
}

// overtaken handles an overdue request that has just left the link.
func (e *Endpoint) overtaken(c *datagramCall, byProbe bool, out []outgoing) []outgoing {
	if !byProbe || c.waitsForHandler() {
		return e.inquire(c, out)
	}
	e.finish(c, errTryTimeout)
	return out
}

func (e *Endpoint) response(from coterie.NodeID, body []byte) error {
	var p response
	if err := p.decode(body); err != nil {
		return err
	}
	now := time.Now()
	e.mu.Lock()
	e.deliver(now, from, &p)
	var out []outgoing
	if f := e.flows[from]; f != nil {
		f.responded = true
		f.Responded(now, p.id)
		out = e.proceed(now, f, resend.IsProbe(p.id))
	}
	e.mu.Unlock()
	e.transmit(from, out)
	return nil
}

// deliver ends the call that a response is for, unless the call was given up or answered before.
func (e *Endpoint) deliver(now time.Time, from coterie.NodeID, p *response) {
	c := e.calls[p.id&^inquiryBit]
	switch {
	case c == nil || c.to != from:
	case p.id&inquiryBit != 0:
		e.takeVerdict(now, c, p.err == nil)
	case c.cutShort && p.err != nil && p.err.Code == DeadlineExceeded && now.Sub(c.sent) >= c.tryTimeout.Truncate(time.Microsecond):
		e.finish(c, errTryTimeout)
	default:
		if p.err == nil {
			c.measure(now)
		}
		c.reply = *p
		e.finish(c, nil)
	}
}

// takeVerdict takes the response to an inquiry.
func (e *Endpoint) takeVerdict(now time.Time, c *datagramCall, running bool) {
	switch {
	case running && c.waitsForHandler():
	case now.Sub(c.sent) >= c.tryTimeout:
		e.finish(c, errTryTimeout)
	case c.checksEarly():
		e.endEarly(c)
	}
}

// proceed returns the messages that a response has made due.
func (e *Endpoint) proceed(now time.Time, f *flow, byProbe bool) (out []outgoing) {
	for id := range f.Due() {
		switch c := e.calls[id]; {
		case c == nil:
		case c.sent.IsZero():
			out = c.offer(now, out)
		case c.overdue:
			out = e.overtaken(c, byProbe, out)
		}
	}
	return e.probe(now, f, out)
}

// finish wakes the caller, unless the try is over. The caller holds e.mu.
func (e *Endpoint) finish(c *datagramCall, err error) {
	if e.remove(c) {
		c.err = err
		c.done <- struct{}{}
	}
}

// forget ends a try whose caller has stopped waiting. It reports whether the request was sent.
func (e *Endpoint) forget(c *datagramCall) (sent bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.remove(c)
	return !c.sent.IsZero()
}

func (e *Endpoint) remove(c *datagramCall) (found bool) {
	if e.calls[c.id] == nil {
		return false
	}
	delete(e.calls, c.id)
	c.flow.Withdraw(c.id)
	c.flow.calls--
	return true
}
