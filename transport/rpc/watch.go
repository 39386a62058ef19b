package rpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
)

// errPanicked is reported for a call that did not return.
var errPanicked = &Error{Code: Internal, Message: "rpc: the call panicked"}

// Watch calls next for an Interceptor, and then calls end exactly once with the error. If next panics, end gets an *Error with
// the code Internal, and the panic continues. Use it to end a span. For the stream of a client, use [WatchStream].
func Watch(ctx context.Context, request any, next Next, end func(error)) (response any, err error) {
	err = errPanicked
	defer func() { end(err) }()
	return next(ctx, request)
}

// WatchStream is [Watch] for the stream of a client, where next returns as soon as the stream is open.
// It calls end exactly once, when the stream ends or fails to open. The error is nil if the handler returned nil, or if the caller
// closed the stream before its context was done. The function end must not block, and must not use the stream.
func WatchStream(ctx context.Context, next Next, end func(error)) (response any, err error) {
	w := new(streamWatch)
	w.outer, _ = ctx.Value(streamWatchKey{}).(*streamWatch)
	return Watch(context.WithValue(ctx, streamWatchKey{}, w), nil, next, func(err error) {
		if s := w.opened.Load(); err == nil && s != nil {
			s.afterFinish(end)
		} else {
			end(err)
		}
	})
}

type streamWatchKey struct{}

// streamWatch receives the stream that an interceptor's next opens.
type streamWatch struct {
	outer  *streamWatch // the watch of an outer interceptor
	opened atomic.Pointer[stream]
}

// announce passes a new stream to the watches in its context.
func (s *stream) announce() {
	for w, _ := s.ctx.Value(streamWatchKey{}).(*streamWatch); w != nil; w = w.outer {
		w.opened.Store(s)
	}
}

func (s *stream) afterFinish(end func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		end(s.failureLocked())
		return
	}
	s.onFinish = append(s.onFinish, func() { end(s.failureLocked()) })
}

// failureLocked returns the error of a finished stream. Close is not a failure, because a caller with its last response
// often closes before the end of the call arrives.
func (s *stream) failureLocked() error {
	if _, remote := errors.AsType[*Error](s.err); remote {
		return s.err
	}
	if errors.Is(s.err, io.EOF) || errors.Is(s.err, context.Canceled) && s.ctx.Err() == nil {
		return nil
	}
	return s.err
}
