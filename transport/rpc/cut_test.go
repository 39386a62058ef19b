package rpc

import (
	"context"
	"errors"
	"io"
	"iter"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The places at which a call can be cut.
const (
	callerSends     = "the caller sends"
	handlerReceives = "the handler receives"
	handlerSends    = "the handler sends"
	callerReceives  = "the caller receives"
)

// cutCall is one call that is cut at one message, and what its two sides have seen. The messages are 0, 1, 2 and so on.
type cutCall struct {
	requests, responses int
	cause, place        string
	at                  int  // the message at which the cut comes
	settles             bool // all other goroutines react to the cut before its own goroutine goes on
	quiet               bool // the handler returns nil if its caller is gone

	cuts    map[string]func() error // by cause
	reached atomic.Bool

	uploaded  []int // the requests that the handler has taken for all requests
	uploadErr error
	completed bool // the handler has sent all responses
}

// pass cuts the call if this is the point for it. Only the cause "decoder" has an error.
func (c *cutCall) pass(place string, message int) error {
	if place != c.place || message != c.at {
		return nil
	}
	c.reached.Store(true)
	err := c.cuts[c.cause]()
	if c.settles {
		time.Sleep(time.Millisecond)
	}
	return err
}

// cutCodec passes a place for each message that it decodes.
type cutCodec struct {
	Codec
	call  *cutCall
	place string
}

func (c cutCodec) Decode(data []byte, v any) error {
	return errors.Join(c.Codec.Decode(data, v), c.call.pass(c.place, *v.(*int)))
}

// source yields the messages of one side. Like a reader of a file or a database, it stops early when its context is done.
func (c *cutCall) source(ctx context.Context, place string, count int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range count {
			_ = c.pass(place, i) // no decoder runs here
			if ctx.Err() != nil || !yield(i) {
				return
			}
		}
	}
}

// collect returns the messages of a sequence, or its error.
func collect(messages iter.Seq2[int, error]) ([]int, error) {
	all := []int{}
	for message, err := range messages {
		if err != nil {
			return nil, err
		}
		all = append(all, message)
	}
	return all, nil
}

// untilEOF is the loop that the comment of Recv suggests.
func untilEOF(stream *Stream[int, int]) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		for {
			if message, err := stream.Recv(); errors.Is(err, io.EOF) || !yield(message, err) {
				return
			}
		}
	}
}

func (c *cutCall) respond(ctx context.Context, send func(int) error) error {
	sent := 0
	for message := range c.source(ctx, handlerSends, c.responses) {
		if send(message) != nil {
			break
		}
		sent++
	}
	if c.completed = sent == c.responses; c.completed || c.quiet {
		return nil
	}
	return errors.New("the caller is gone")
}

func (c *cutCall) register(s *Server) {
	answer := func(ctx context.Context) error { // the only response is the result of the handler
		if err := c.respond(ctx, func(int) error { return nil }); !c.completed {
			return errors.Join(err, ctx.Err())
		}
		return nil
	}
	Handle(s, "unary", func(ctx context.Context, _ int) (int, error) { return 0, answer(ctx) })
	HandleServerStream(s, "download", func(ctx context.Context, _ int, send func(int) error) error { return c.respond(ctx, send) })
	HandleClientStream(s, "upload", func(ctx context.Context, requests iter.Seq2[int, error]) (int, error) {
		if c.uploaded, c.uploadErr = collect(requests); c.uploadErr != nil {
			return 0, c.uploadErr
		}
		return 0, answer(ctx)
	})
	HandleStream(s, "both", func(ctx context.Context, stream *Stream[int, int]) error {
		if c.uploaded, c.uploadErr = collect(untilEOF(stream)); c.uploadErr != nil {
			return c.uploadErr
		}
		return c.respond(ctx, stream.Send)
	})
}

// call returns the responses that the caller takes for all responses.
func (c *cutCall) call(ctx context.Context, client *Client, method string) (responses []int, err error) {
	defer func() {
		if recover() != nil {
			responses, err = nil, errors.New("the caller has panicked")
		}
	}()
	requests := c.source(ctx, callerSends, c.requests)
	switch method {
	case "unary":
		_ = c.pass(callerSends, 0)
		response, err := Call[int, int](ctx, client, method, 0)
		return []int{response}, err
	case "download":
		_ = c.pass(callerSends, 0)
		return collect(CallServerStream[int, int](ctx, client, method, 0))
	case "upload":
		response, err := CallClientStream[int, int](ctx, client, method, requests)
		return []int{response}, err
	}
	stream, err := Open[int, int](ctx, client, method)
	if err != nil {
		return nil, errors.New("the stream did not open")
	}
	defer stream.Close()
	for request := range requests {
		if err := stream.Send(request); err != nil {
			return nil, err
		}
	}
	stream.CloseSend()
	return collect(untilEOF(stream))
}

func drawCutCall(t *rapid.T, method string) *cutCall {
	c := &cutCall{requests: 1, responses: 1, settles: rapid.Bool().Draw(t, "settles"), quiet: rapid.Bool().Draw(t, "quiet")}
	if method == "upload" || method == "both" {
		c.requests = rapid.IntRange(1, 6).Draw(t, "requests")
	}
	if method == "download" || method == "both" {
		c.responses = rapid.IntRange(1, 6).Draw(t, "responses")
	}
	causes := []string{"connection", "cancellation", "deadline", "shutdown", "closed client", "decoder", "panic", "none"}
	c.cause = rapid.SampledFrom(causes).Draw(t, "cause")
	places := []string{handlerReceives, callerReceives, callerSends, handlerSends}
	if c.cause == "decoder" {
		places = places[:2]
	}
	c.place = rapid.SampledFrom(places).Draw(t, "place")
	count := c.responses
	if c.place == callerSends || c.place == handlerReceives {
		count = c.requests
	}
	c.at = rapid.IntRange(0, count-1).Draw(t, "at")
	return c
}

func firstNumbers(count int) (numbers []int) {
	for i := range count {
		numbers = append(numbers, i)
	}
	return numbers
}

func TestNeitherSideTakesAPartForTheWhole(t *testing.T) {
	testsize.Checks(t, 1000, 100_000)
	rapid.Check(t, func(t *rapid.T) {
		method := rapid.SampledFrom([]string{"unary", "download", "upload", "both"}).Draw(t, "method")
		c := drawCutCall(t, method)
		window := rapid.SampledFrom([]int{0, 1}).Draw(t, "window") // with 1, a sender waits for each message
		rapid.SyncTest(t, func(t *rapid.T) {
			w := newWires()
			server, err := NewServer(ServerConfig{Window: window, Codec: cutCodec{JSON, c, handlerReceives}})
			require.NoError(t, err)
			c.register(server)
			serveOn(server, w)
			client, err := NewClient(ClientConfig{Dial: w.Dial, Window: window, Codec: cutCodec{JSON, c, callerReceives}})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			done, end := context.WithCancel(ctx)
			end()
			var closers sync.WaitGroup
			c.cuts = map[string]func() error{
				"connection":    func() error { w.cut(); return nil },
				"cancellation":  func() error { cancel(); return nil },
				"deadline":      func() error { time.Sleep(time.Second); return nil },
				"shutdown":      func() error { closers.Go(func() { _ = server.Shutdown(done) }); return nil },
				"closed client": client.Close,
				"decoder":       func() error { return io.EOF },
				"panic":         func() error { panic("cut") },
				"none":          func() error { return nil },
			}

			responses, err := c.call(ctx, client, method)
			time.Sleep(time.Minute) // the connection stays, so that the handler gets all that the caller has sent
			closers.Wait()
			require.NoError(t, errors.Join(client.Close(), server.Close()))

			require.True(t, c.reached.Load())
			if c.cause == "none" {
				require.NoError(t, err)
			}
			if err == nil {
				require.True(t, c.completed, "the caller has a success, and the handler has not finished")
				require.Equal(t, firstNumbers(c.responses), responses)
			}
			if c.uploaded != nil {
				require.Equal(t, firstNumbers(c.requests), c.uploaded)
			}
			require.NotErrorIs(t, c.uploadErr, io.EOF)
			if method != "unary" {
				require.NotErrorIs(t, err, io.EOF)
			}
		})
	})
}

// openStream opens a stream to a handler, with the default settings.
func openStream(ctx context.Context, t *testing.T, handler func(context.Context, *Stream[int, int]) error) (*Stream[int, int], *wires) {
	w, s := newWires(), newTestServer(t, ServerConfig{})
	HandleStream(s, "m", handler)
	serveOn(s, w)
	stream, err := Open[int, int](ctx, newTestClient(t, ClientConfig{Dial: w.Dial}), "m")
	require.NoError(t, err)
	t.Cleanup(func() { _ = stream.Close() })
	return stream, w
}

func TestReceiverThatOutlivesItsHandlerGetsEOFOnlyAfterCloseSend(t *testing.T) {
	for closes, want := range map[bool]error{true: io.EOF, false: context.Canceled} {
		synctest.Test(t, func(t *testing.T) {
			late := make(chan *Stream[int, int])
			stream, _ := openStream(t.Context(), t, func(_ context.Context, stream *Stream[int, int]) error {
				late <- stream
				return nil
			})
			if closes {
				stream.CloseSend()
			}
			synctest.Wait()
			atServer := <-late
			synctest.Wait()
			_, err := atServer.Recv()
			require.Equal(t, want, err)
			require.ErrorIs(t, atServer.Send(1), io.ErrClosedPipe)
		})
	}
}

// lateContext has a deadline whose timer has not fired yet.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c *lateContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

// The source of an upload can notice the deadline before the context does, as a net.Conn with the same deadline may.
func TestCloseSendAfterTheDeadlineEndsNoUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, result := &lateContext{Context: t.Context()}, make(chan error, 1)
		stream, _ := openStream(ctx, t, func(_ context.Context, stream *Stream[int, int]) error {
			_, err := stream.Recv()
			result <- err
			return err
		})
		synctest.Wait()
		ctx.deadline = time.Now()
		stream.CloseSend()
		require.NoError(t, stream.Close())
		require.ErrorIs(t, <-result, context.Canceled)
	})
}

func TestHandlerCannotCompleteAStreamAfterItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := &lateContext{t.Context(), time.Now().Add(time.Second)}
		stream, _ := openStream(ctx, t, func(ctx context.Context, _ *Stream[int, int]) error {
			<-ctx.Done()
			return nil
		})
		_, err := stream.Recv()
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// The queue of a connection closes before its calls learn why. Its own error is io.EOF or io.ErrClosedPipe, which both mean success.
func TestSendOnABrokenConnectionReturnsTheErrorOfTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, w := openStream(t.Context(), t, func(ctx context.Context, _ *Stream[int, int]) error {
			<-ctx.Done()
			return ctx.Err()
		})
		synctest.Wait()
		stream.s.out.close(io.EOF)
		time.AfterFunc(time.Millisecond, w.cut)
		err := stream.Send(1)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NotErrorIs(t, err, io.EOF)
	})
}

func TestDownloadThatCannotConnectDoesNotMatchEOF(t *testing.T) {
	c := newTestClient(t, ClientConfig{Dial: func(context.Context) (net.Conn, error) { return nil, io.EOF }})
	_, err := collect(CallServerStream[int, int](t.Context(), c, "m", 0))
	require.ErrorIs(t, err, ErrUnreachable)
	require.NotErrorIs(t, err, io.EOF)
	_, err = Call[int, int](t.Context(), c, "m", 0)
	require.ErrorIs(t, err, io.EOF, "a unary call keeps its error")
}

func TestUploadWhoseSourcePanicsCountsAsAnError(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		assert.Panics(t, func() {
			_, _ = CallClientStream[string, string](t.Context(), f.client, "twice", func(func(string) bool) { panic("cut") })
		})
		require.EqualValues(t, 1, f.client.Metrics().Methods["twice"].Errors)
		_, err := CallClientStream[string, string](t.Context(), f.client, "twice", slices.Values([]string{""}))
		require.NoError(t, err)
	})
}
