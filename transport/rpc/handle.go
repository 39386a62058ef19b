package rpc

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
)

// Info describes the call that an Interceptor surrounds.
type Info struct {
	Method string         `metric:"-"`
	Peer   coterie.NodeID `metric:"-"` // at a server the caller, see Peer; at a client the server, if it is known
	Stream bool           `help:"It is 1 for a stream, and 0 for a unary call."`
	Addr   string         `metric:"-"` // at a client: ClientConfig.Addr, which is empty for a client of several servers
}

// Next is the rest of a call: the inner interceptors, and the handler or the network.
type Next func(ctx context.Context, request any) (response any, err error)

// Interceptor is called around every call, of a server or of a client. It may call next once, more often or not at all.
// For a unary call it gets the request and returns the response, with the types of the handler, which it must keep. For a
// stream both are nil. A server's next returns when the handler does, and a client's next when the stream is open. A
// client's interceptor surrounds all the tries of a call. Many goroutines call it at once. A server treats its panic as a
// panic of the handler.
type Interceptor func(ctx context.Context, info Info, request any, next Next) (response any, err error)

// intercept wraps next in the interceptors, the first outermost.
func intercept(all []Interceptor, info Info, next Next) Next {
	for _, each := range slices.Backward(all) {
		inner := next
		next = func(ctx context.Context, request any) (any, error) { return each(ctx, info, request, inner) }
	}
	return next
}

// as is the result of an interceptor, which is a caller's bug if it has the wrong type.
func as[T any](v any) (T, error) {
	t, ok := v.(T)
	if !ok && v != nil {
		return t, fmt.Errorf("rpc: an interceptor made a %T of a %T", v, t)
	}
	return t, nil
}

// Handle registers a function for the unary calls of a method. The context of the function ends when the caller gives
// up, the deadline passes, the connection breaks or the Server closes. The context of an at-most-once call survives a
// broken connection, because the caller will ask again. An error of the function reaches the caller with its code, see
// [CodeOf]. Error.NotRun is cleared, even if the error comes from a call to another server. If the function panics, the
// caller gets code Internal, and ServerConfig.Log gets the stack. Many goroutines call the function at once.
//
// Handle panics if the method is registered already, or its name is empty or longer than 255 bytes.
func Handle[Req, Resp any](s *Server, method string, fn func(ctx context.Context, req Req) (Resp, error)) {
	codec, all := s.cfg.Codec, s.cfg.Intercept
	call := func(ctx context.Context, req Req) (Resp, error) {
		resp, err := fn(ctx, req)
		return resp, hasRun(err)
	}
	if len(all) > 0 {
		inner := func(ctx context.Context, v any) (any, error) {
			req, err := as[Req](v)
			if err != nil {
				return nil, err
			}
			resp, err := fn(ctx, req)
			return resp, hasRun(err)
		}
		plain := callopt.PlainMethod(method)
		call = func(ctx context.Context, req Req) (resp Resp, err error) {
			info := Info{Method: plain, Peer: Peer(ctx)}
			v, err := all[0](ctx, info, req, intercept(all[1:], info, inner)) // a single interceptor needs no closure
			if err != nil {
				return resp, err
			}
			return as[Resp](v)
		}
	}
	s.handle(newMethod(method, func(ctx context.Context, payload, buf []byte, f forms) ([]byte, error) {
		req, err := decodeFrom[Req](codec, payload, f.sent)
		if err != nil {
			return nil, &Error{Code: BadRequest, Message: "rpc: decode request: " + err.Error(), NotRun: true}
		}
		resp, err := call(ctx, req)
		if err != nil {
			return nil, err
		}
		b, err := encodeTo(codec, buf, resp, f.wanted)
		if err != nil {
			return nil, &Error{Code: Internal, Message: "rpc: encode answer: " + err.Error()}
		}
		return b, nil
	}, nil))
}

func newMethod(name string, unary func(context.Context, []byte, []byte, forms) ([]byte, error), stream func(context.Context, *stream) error) *method {
	return &method{name: name, unary: unary, stream: stream}
}

// HandleStream registers a function for the two-way streams of a method. The function receives the caller's messages
// and sends messages to the caller. The stream ends when the function returns. A result of nil tells the caller that the
// stream is complete, so a function that stops early must return an error. See [Handle] for the other rules.
func HandleStream[Req, Resp any](s *Server, method string, fn func(ctx context.Context, stream *Stream[Resp, Req]) error) {
	codec, all := s.cfg.Codec, s.cfg.Intercept
	s.handle(newMethod(method, nil, func(ctx context.Context, in *stream) error {
		typed := &Stream[Resp, Req]{s: in, codec: codec, forms: in.forms}
		_, err := intercept(all, Info{Method: method, Peer: Peer(ctx), Stream: true}, func(ctx context.Context, _ any) (_ any, err error) {
			var lapsed error
			defer func() { err = hasRun(cmp.Or(lapsed, err)) }()
			defer callopt.Hold(ctx, func(reason error) {
				lapsed = reason
				in.finish(reason)
				in.ctx.(*call).cancel(context.Canceled)
			})()
			return nil, fn(ctx, typed)
		})(ctx, nil)
		return err
	}))
}

// HandleServerStream registers a function for calls of one request and any number of responses, which it gives to send.
func HandleServerStream[Req, Resp any](s *Server, method string, fn func(ctx context.Context, req Req, send func(Resp) error) error) {
	HandleStream(s, method, func(ctx context.Context, stream *Stream[Resp, Req]) error {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		return fn(ctx, req, stream.Send)
	})
}

// HandleClientStream registers a function for calls of any number of requests and one response. The sequence ends with
// the caller's last request. If the call is cancelled or cut before, the sequence ends with an error. The function may stop early.
func HandleClientStream[Req, Resp any](s *Server, method string, fn func(ctx context.Context, reqs iter.Seq2[Req, error]) (Resp, error)) {
	HandleStream(s, method, func(ctx context.Context, stream *Stream[Resp, Req]) error {
		resp, err := fn(ctx, received(stream))
		if err != nil {
			return err
		}
		return stream.Send(resp)
	})
}
