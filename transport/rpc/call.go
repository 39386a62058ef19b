package rpc

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

// call is one call at its server, and the context of its handler.
type call struct {
	callContext
	from    origin
	id      uint64
	method  *method
	tag     tag
	caller  callerSum // set only with a tag
	payload []byte
	forms   forms
	stream  *stream   // nil for a unary call
	began   time.Time // when the request was read
	waited  bool      // for a goroutine to run it
}

// origin is where a call came from.
type origin interface {
	// answer sends the response, and drops the call. It may use buf, from its start, and returns it.
	answer(c *call, buf []byte, failure *Error, payload []byte) []byte
	// quiet drops a call whose response is not needed.
	quiet(c *call)
}

// newCall makes a call of a request, or says why not.
func (s *Server) newCall(q *request, from origin, now time.Time) (*call, *Error) {
	m := (*s.methods.Load())[string(q.method)]
	switch {
	case m == nil:
		s.counters.unknownMethods.Add(1)
		return nil, rejection(UnknownMethod, "unknown method %.80q", q.method)
	case (m.stream != nil) != (q.window > 0):
		s.counters.unknownMethods.Add(1)
		return nil, rejection(UnknownMethod, "method %s: one side takes it for a stream, the other does not", m.name)
	case len(q.payload) > s.cfg.MaxMessage:
		s.counters.tooLarge.Add(1)
		return nil, rejection(TooLarge, "request of %d bytes, at most %d", len(q.payload), s.cfg.MaxMessage)
	}
	c := &call{from: from, id: q.id, method: m, tag: q.tag, payload: q.payload, forms: q.forms, began: now}
	c.trace, c.token, c.server = q.trace, q.token, s
	c.cluster = q.cluster
	if q.timeout > 0 {
		c.deadline = c.began.Add(time.Duration(min(q.timeout, maxTimeout)) * time.Microsecond)
	}
	return c, nil
}

// maxTimeout bounds the times that peers tell: a year, in microseconds.
const maxTimeout = uint64(365 * 24 * time.Hour / time.Microsecond)

// start has a call run, or says why not.
func (s *Server) start(c *call) *Error {
	if !s.accept() {
		return rejection(Unavailable, "the server is shutting down")
	}
	if c.tag.session != 0 && !s.claim(c) {
		s.active.Done()
		return nil
	}
	c.method.running.Add(1)
	if !s.workers.start(c) {
		c.method.running.Add(-1)
		s.counters.overloaded.Add(1)
		failure := rejection(Overloaded, "too many calls")
		s.release(c, failure, nil, false)
		s.active.Done()
		return failure
	}
	return nil
}

// claim reports whether a call of a session is for the workers. If they have it already, it is answered with the first.
func (s *Server) claim(c *call) bool {
	c.caller = sumCaller(c.peer, c.token)
	mine, before := s.table.claim(c)
	if before != nil {
		before.from.quiet(before)
		before.cancel(context.Canceled)
	}
	if !mine {
		s.counters.repeats.Add(1)
	}
	return mine
}

// release answers the newest repetition of a call, if there is one.
func (s *Server) release(c *call, failure *Error, payload []byte, silent bool) {
	if c.tag.session == 0 {
		return
	}
	again := s.table.release(c)
	if again == nil {
		return
	}
	if silent {
		again.from.quiet(again)
	} else {
		again.from.answer(again, nil, failure, payload)
	}
	again.cancel(context.Canceled)
}

// run runs a call and answers it, by means of a buffer.
func (s *Server) run(c *call, buf []byte) []byte {
	defer s.active.Done()
	var failure *Error
	payload := buf[:0]
	silent := false
	switch err := c.ended(); {
	case err != nil:
		failure = &Error{Code: CodeOf(err), Message: "rpc: ended while it waited", NotRun: true}
	case c.tag.session != 0:
		payload, failure, silent = s.runOnce(c, buf)
	default:
		payload, failure = s.invoke(c, buf)
	}
	c.method.observe(time.Since(c.began), failure != nil)
	c.method.running.Add(-1)
	c.cancel(context.Canceled)
	s.release(c, failure, payload, silent)
	if silent {
		c.from.quiet(c)
		return buf
	}
	return c.from.answer(c, buf, failure, payload)
}

// ended reports whether the caller stopped waiting before the handler began.
func (c *call) ended() error {
	if c.waited {
		return c.Err()
	}
	c.mu.Lock() // without a look at the clock, of which a call that just came has no need
	defer c.mu.Unlock()
	return c.err
}

// invoke calls the handler. The payload is built in buf if there is room.
func (s *Server) invoke(c *call, buf []byte) (payload []byte, failure *Error) {
	defer func() {
		if r := recover(); r != nil {
			s.counters.panics.Add(1)
			if s.notices.Due("panic " + c.method.name) {
				s.cfg.Log.Error("rpc: handler panicked", "method", c.method.name, "panic", r, "stack", string(debug.Stack()))
			}
			payload, failure = nil, &Error{Code: Internal, Message: fmt.Sprintf("rpc: method %s panicked", c.method.name)}
		}
	}()
	var err error
	if c.stream != nil {
		err = c.method.stream(c, c.stream)
		// Many handlers return nil when their context is done. That response could overtake the caller's own timer.
		if err == nil && errors.Is(c.Err(), context.DeadlineExceeded) {
			err = context.DeadlineExceeded
		}
	} else {
		payload, err = c.method.unary(c, c.payload, buf[:0], c.forms)
	}
	if errors.Is(err, context.Canceled) && c.interrupted.Load() {
		return nil, errWaitShutdown
	}
	if c.lapsed.Load() && c.stream == nil {
		return nil, errWaitLapsed
	}
	if err != nil {
		return nil, toError(err)
	}
	if len(payload) > s.cfg.MaxMessage {
		return nil, tooLarge("answer", len(payload), s.cfg.MaxMessage)
	}
	return payload, nil
}
