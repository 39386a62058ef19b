package rpc

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
)

// callContext is the context of a handler. A standard context costs four allocations, and a timer for each call with a
// deadline. Most handlers ask for neither the channel nor the error, so callContext makes both on demand.
type callContext struct {
	deadline time.Time // zero for none
	peer     coterie.NodeID
	trace    Trace
	token    string
	cluster  uint64 // see callopt.MeantClusterKey
	server   *Server
	sent     func() // see AfterSent

	verified    bool        // a certificate proves the peer
	interrupted atomic.Bool // Shutdown has ended the context during a wait
	lapsed      atomic.Bool // the right of the caller has ended during a wait

	mu    sync.Mutex // guards the fields below
	err   error
	done  chan struct{}      // nil until it is asked for
	timer *time.Timer        // nil until the handler asks for the channel
	after map[*func()]func() // the functions of AfterFunc, to be called at the end
}

// Peer returns the id of the node that called a handler, given the handler's context. With TLS the server has
// verified the id by the caller's certificate. Without TLS the id is the caller's unverified claim. It is empty
// if the caller sent no id or the context is not from a handler.
func Peer(ctx context.Context) coterie.NodeID {
	if c, _ := ctx.Value(callKey{}).(*callContext); c != nil {
		return c.peer
	}
	return ""
}

// callKey is the context key of the callContext itself.
type callKey struct{}

// Waiting says that a handler begins to wait for an event. Until the handler calls resume, another call may use its
// place among ServerConfig.MaxCalls. Waiting calls therefore do not keep others from running. At most 131,072 calls of
// a server wait in this way; further calls keep their places. With the context of no handler it does nothing.
//
// [Server.Shutdown] ends the context of a waiting handler. If the handler then returns the context's error, the caller gets
// coterie.ErrUnknownOutcome, because the handler has begun. An AtLeastOnce call goes on at another server. If package access has
// admitted the call, the end of its token or right has the same effect, whatever the handler returns.
func Waiting(ctx context.Context) (resume func()) {
	c, _ := ctx.Value(callKey{}).(*callContext)
	if c == nil {
		return func() {}
	}
	stop := context.AfterFunc(c.server.waits, func() {
		c.interrupted.Store(true)
		c.cancel(context.Canceled)
	})
	release := callopt.Hold(ctx, func(error) {
		c.lapsed.Store(true)
		c.cancel(context.Canceled)
	})
	left := c.server.workers.leave()
	return func() {
		stop()
		release()
		if left {
			c.server.workers.resume()
		}
	}
}

// AfterSent implements callopt.Responder.
func (c *callContext) AfterSent(f func()) { c.sent = f }

func (c *callContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

func (c *callContext) Value(key any) any {
	switch key.(type) {
	case traceKey:
		return &c.trace
	case callopt.MeantClusterKey:
		return &c.cluster
	case callKey, callopt.ResponderKey:
		return c
	}
	return nil
}

func (c *callContext) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done == nil {
		c.done = make(chan struct{})
		if c.err != nil {
			close(c.done)
		}
	}
	c.watchLocked()
	return c.done
}

func (c *callContext) Err() error {
	c.mu.Lock()
	err := c.err
	c.mu.Unlock()
	if err == nil && !c.deadline.IsZero() && !time.Now().Before(c.deadline) {
		c.cancel(context.DeadlineExceeded)
		err = context.DeadlineExceeded
	}
	return err
}

// AfterFunc is an optional method that the standard contexts look for in a parent. With it they need no goroutine that
// waits for the parent.
func (c *callContext) AfterFunc(f func()) (stop func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		go f()
		return func() bool { return false }
	}
	if c.after == nil {
		c.after = make(map[*func()]func())
	}
	key := &f
	c.after[key] = f
	c.watchLocked()
	return func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		_, waits := c.after[key]
		delete(c.after, key)
		return waits
	}
}

// watchLocked sees to it that the deadline is noticed.
func (c *callContext) watchLocked() {
	if c.timer == nil && c.err == nil && !c.deadline.IsZero() {
		c.timer = time.AfterFunc(time.Until(c.deadline), func() { c.cancel(context.DeadlineExceeded) })
	}
}

// cancel ends the context, unless it has ended.
func (c *callContext) cancel(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	if c.timer != nil {
		c.timer.Stop()
	}
	if c.done != nil {
		close(c.done)
	}
	after := c.after
	c.after = nil
	c.mu.Unlock()
	for _, f := range after {
		go f()
	}
}
