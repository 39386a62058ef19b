package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"reflect"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/coterie-go/coterie/internal/eof"
)

// Call makes a unary call and returns its response. Options.Semantics defines how often the method may be executed. The
// context's deadline and cancellation travel to the server.
//
// Errors:
//
//   - *Error: the error of the handler, or the reason why the handler did not run.
//   - ErrUnreachable, coterie.ErrOverloaded, ErrTooLarge without ErrUnknownOutcome: the call was not executed.
//   - coterie.ErrUnknownOutcome: the call may have been executed, or may still be. With ErrTooLarge, the call was
//     executed and its response is over the limit.
//   - The context's error, joined with ErrUnknownOutcome if the request was sent.
//   - coterie.ErrClosed: the Client is closed.
func Call[Req, Resp any](ctx context.Context, c *Client, method string, req Req) (Resp, error) {
	if len(c.cfg.Intercept) == 0 {
		return invoke[Req, Resp](ctx, c, method, req)
	}
	next := intercept(c.cfg.Intercept, Info{Method: method, Peer: c.cfg.Peer, Addr: c.cfg.Addr}, func(ctx context.Context, v any) (any, error) {
		req, err := as[Req](v)
		if err != nil {
			return nil, err
		}
		return invoke[Req, Resp](ctx, c, method, req)
	})
	v, err := next(ctx, req)
	if err != nil {
		var none Resp
		return none, err
	}
	return as[Resp](v)
}

func invoke[Req, Resp any](ctx context.Context, c *Client, method string, req Req) (resp Resp, err error) {
	m := c.method(method)
	began := time.Now()
	m.running.Add(1)
	err = errPanicked
	defer func() {
		m.running.Add(-1)
		m.observe(time.Since(began), err != nil)
	}()
	return encodeAndCall[Req, Resp](ctx, c, m, req)
}

// encodings are buffers that requests are encoded in.
var encodings = sync.Pool{New: func() any { return new([]byte) }}

func encodeAndCall[Req, Resp any](ctx context.Context, c *Client, m *clientMethod, req Req) (resp Resp, err error) {
	codec := c.cfg.Codec
	payload, plain := asIs(codec, req)
	if !plain {
		buf := encodings.Get().(*[]byte)
		defer encodings.Put(buf)
		if payload, err = encode(codec, (*buf)[:0], req); err != nil {
			return resp, fmt.Errorf("rpc: encode request: %w", err)
		}
		if cap(payload) <= maxScratch {
			*buf = payload
		}
	}
	if len(payload) > c.cfg.MaxMessage || len(m.name) == 0 || len(m.name) > maxMethod {
		return resp, c.reject(m, len(payload))
	}
	response, err := c.do(ctx, m, payload, formsOf[Req, Resp](codec))
	if err != nil {
		return resp, err
	}
	resp, err = decode[Resp](codec, response)
	if err != nil {
		return resp, fmt.Errorf("rpc: decode the response of %s: %w", m.name, err)
	}
	return resp, nil
}

// reject returns an error for a request that must not be sent.
func (c *clientCore) reject(m *clientMethod, size int) error {
	if size > c.cfg.MaxMessage {
		return fmt.Errorf("rpc: request of %d bytes, at most %d: %w", size, c.cfg.MaxMessage, ErrTooLarge)
	}
	return fmt.Errorf("rpc: a method's name has 1 to %d bytes, not %d: %w", maxMethod, len(m.name), ErrUnknownMethod)
}

// asIs returns the bytes of a value that travels as it is, without the allocation that an interface costs.
func asIs[T any](codec Codec, v T) ([]byte, bool) {
	switch codec.(type) {
	case auto, binaryCodec:
		b, ok := any(v).([]byte)
		return b, ok
	}
	return nil, false
}

func encode[T any](codec Codec, buf []byte, v T) ([]byte, error) {
	if b, ok := asIs(codec, v); ok {
		return append(buf, b...), nil
	}
	if formOf[T](codec) == formJSONString && !utf8.ValidString(reflect.ValueOf(v).String()) {
		return nil, fmt.Errorf("a %T travels as JSON and must be valid UTF-8: use string or []byte", v)
	}
	return encodeBy(codec, buf, v)
}

func encodeBy[T any](codec Codec, buf []byte, v T) ([]byte, error) { return codec.Append(buf, &v) }

func decode[T any](codec Codec, data []byte) (T, error) {
	switch codec.(type) {
	case auto, binaryCodec:
		var v T
		if b, ok := any(&v).(*[]byte); ok {
			*b = data
			return v, nil
		}
	}
	return decodeBy[T](codec, data)
}

func decodeBy[T any](codec Codec, data []byte) (v T, err error) {
	err = codec.Decode(data, &v)
	return v, err
}

// streamLink is a link that carries streams.
type streamLink interface {
	open(ctx context.Context, m *clientMethod, f forms) (s *stream, release func(), err error)
}

// Open opens a stream in both directions. It returns before the server has answered: an unknown method is an error of
// Recv. The caller must close the stream in any case. A stream is never retried, under any Semantics. If it ends with
// coterie.ErrUnknownOutcome, the handler may have received the messages. An Endpoint carries no streams.
//
// With ClientConfig.Servers, Open waits until a server has answered, so that it can pass over a server that shuts down.
func Open[Req, Resp any](ctx context.Context, c *Client, method string) (*Stream[Req, Resp], error) {
	m := c.method(method)
	if len(m.name) == 0 || len(m.name) > maxMethod {
		return nil, c.reject(m, 0)
	}
	l, ok := c.link.(streamLink)
	if !ok {
		return nil, errors.New("rpc: an Endpoint carries no streams")
	}
	var s *stream
	var release func()
	handedOver := false
	defer func() {
		if !handedOver && release != nil { // an interceptor has failed or panicked
			release()
		}
	}()
	open := func(ctx context.Context, _ any) (any, error) {
		if release != nil { // an interceptor calls next again, and only the last stream reaches the caller
			release()
		}
		var err error
		s, release, err = l.open(ctx, m, formsOf[Req, Resp](c.cfg.Codec))
		return nil, err
	}
	info := Info{Method: method, Peer: c.cfg.Peer, Stream: true, Addr: c.cfg.Addr}
	if _, err := intercept(c.cfg.Intercept, info, open)(ctx, nil); err != nil {
		return nil, err
	}
	if s == nil {
		return nil, errors.New("rpc: an interceptor did not open the stream")
	}
	handedOver = true
	return &Stream[Req, Resp]{s: s, codec: c.cfg.Codec, release: release}, nil
}

// received yields the messages of a stream until the stream ends or fails, or the consumer breaks out of the loop.
func received[Out, In any](stream *Stream[Out, In]) iter.Seq2[In, error] {
	return func(yield func(In, error) bool) {
		for {
			v, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return
			}
			if !yield(v, err) || err != nil {
				return
			}
		}
	}
}

// CallServerStream calls a method of HandleServerStream. The sequence yields the responses of the handler, and last an
// error, if there is one. It ends without an error only if the handler has returned nil. No error matches io.EOF. A break
// out of the loop cancels the call.
func CallServerStream[Req, Resp any](ctx context.Context, c *Client, method string, req Req) iter.Seq2[Resp, error] {
	return func(yield func(Resp, error) bool) {
		var none Resp
		stream, err := Open[Req, Resp](ctx, c, method)
		if err != nil {
			yield(none, eof.Mask(err))
			return
		}
		defer func() { _ = stream.Close() }()
		if err := stream.Send(req); err != nil && !errors.Is(err, io.ErrClosedPipe) {
			yield(none, eof.Mask(err))
			return
		}
		stream.CloseSend()
		received(stream)(yield)
	}
}

// CallClientStream calls a method of HandleClientStream with a sequence of requests. If the handler answers before it
// has received all requests, the remaining ones are not sent. A request that is too large or cannot be encoded cancels the call.
//
// The end of the sequence tells the handler that the requests are complete. If their source fails, cancel ctx before the
// sequence ends. The handler then gets an error.
func CallClientStream[Req, Resp any](ctx context.Context, c *Client, method string, reqs iter.Seq[Req]) (resp Resp, err error) {
	stream, err := Open[Req, Resp](ctx, c, method)
	if err != nil {
		return resp, err
	}
	err = errPanicked
	defer func() { _ = stream.Close() }()
	defer func() { stream.s.finish(err) }() // Metrics and spans show the result that the caller gets.
	for req := range reqs {
		if err := stream.encode(req); err != nil {
			return resp, err
		}
		if err := stream.s.send(stream.buf); errors.Is(err, ErrTooLarge) {
			return resp, err
		} else if err != nil {
			break // Recv tells why
		}
	}
	stream.CloseSend()
	resp, err = stream.Recv()
	if errors.Is(err, io.EOF) {
		err = &Error{Code: Internal, Message: "rpc: no answer"}
	}
	return resp, err
}
