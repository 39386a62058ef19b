package rpc

import (
	"net"
	"time"

	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// This file serves the calls with a callopt.Grace, which come from a consensus.Client.

// maxBusy is how long one response may take before small calls avoid its connection.
const maxBusy = 250 * time.Millisecond

// occupied reports whether a long response holds up the connection, which may be nil. No call can foresee such a response.
func (c *clientConn) occupied() bool {
	return c != nil && c.graced.Load() && c.arrivals.Busy() > maxBusy
}

// paused reports whether a silent connection may be in the backoff of a congested link. Its calls then decide when to give up.
func (c *clientConn) paused() bool {
	return c.occupied() && time.Duration(c.pulse.mute.Load())*c.beat <= defaultIdle
}

// awaitQueued waits for an overdue response that may be on the link, and reports whether the call has ended.
func (c *clientConn) awaitQueued(grace *callopt.Grace, w *waiter) (ended bool) {
	newest := c.begun()
	// Responses keep their order. If a call that begins from now on is answered first, the handler was late, and not the link.
	ended = grace.Await(w.done, &c.arrivals, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.answered <= newest
	})
	// A ping has had no response either. The retry gets a new connection, because a lease might not outlast the IdleTimeout.
	if !ended && c.pulse.mute.Load() > 0 && !c.pulse.heard.Load() {
		c.mu.Lock()
		c.away = true
		c.mu.Unlock()
		c.leave()
	}
	return ended
}

// heardConn records each read as a sign of life. It stands below TLS, whose records take long on a slow link.
type heardConn struct {
	net.Conn
	client *clientConn
	frames *frame.Reader
}

func (h *heardConn) Read(b []byte) (int, error) {
	if h.frames.Begun() {
		h.client.arrivals.Note()
		h.client.out.moved.Add(1) // a server reads no requests while many responses wait
	}
	n, err := h.Conn.Read(b)
	h.client.pulse.hear()
	return n, err
}
