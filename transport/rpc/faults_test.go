package rpc

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// What a handler returns of a call of its own may say that another server did not run that. The handler did run, and
// its caller must not take it for one that may be tried again.
func TestErrorOfANestedCallIsOfACallThatRan(t *testing.T) {
	for _, code := range []Code{Unavailable, Overloaded, SessionExpired, UnknownMethod} {
		nested := &Error{Code: code, Message: "over there", Detail: "n2", NotRun: true}
		var runs atomic.Int64
		run := func() error {
			runs.Add(1)
			return errors.Join(errors.New("nested"), nested)
		}
		pass := func(ctx context.Context, _ Info, request any, next Next) (any, error) { return next(ctx, request) }
		for _, around := range [][]Interceptor{nil, {pass}} {
			s := newTestServer(t, ServerConfig{Intercept: around})
			Handle(s, "unary", func(context.Context, int) (int, error) { return 0, run() })
			HandleStream(s, "stream", func(context.Context, *Stream[int, int]) error { return run() })
			c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
			for _, semantics := range []Semantics{Maybe, AtLeastOnce, AtMostOnce} {
				with, err := c.With(Options{Semantics: semantics})
				require.NoError(t, err)
				runs.Store(0)
				_, err = Call[int, int](t.Context(), with, "unary", 1)
				got := (*Error)(nil)
				require.ErrorAs(t, err, &got)
				require.Equal(t, Error{Code: code, Message: "nested\nover there", Detail: "n2"}, *got)
				require.Equal(t, int64(1), runs.Load(), "%v, code %d", semantics, code)
			}
			stream, err := Open[int, int](t.Context(), c, "stream")
			require.NoError(t, err)
			_, err = stream.Recv()
			got := (*Error)(nil)
			require.ErrorAs(t, err, &got)
			require.False(t, got.NotRun)
			require.NoError(t, stream.Close())
		}
	}
	require.True(t, rejection(Overloaded, "").NotRun)
	reject := func(context.Context, Info, any, Next) (any, error) {
		return nil, rejection(Overloaded, "by an interceptor")
	}
	s := newTestServer(t, ServerConfig{Intercept: []Interceptor{reject}})
	Handle(s, "unary", echo)
	_, err := Call[[]byte, []byte](t.Context(), newTestClient(t, ClientConfig{Addr: mustListen(t, s)}), "unary", nil)
	got := (*Error)(nil)
	require.ErrorAs(t, err, &got)
	require.True(t, got.NotRun, "an interceptor that did not call next says so")
}

// endsAt is a context of which the second question for the deadline finds the connection ended: between the number of
// a call and its request.
type endsAt struct {
	context.Context
	end func()
}

func (e endsAt) Deadline() (time.Time, bool) {
	e.end()
	return time.Time{}, false
}

func TestOpenWhileTheConnectionEnds(t *testing.T) {
	s := newTestServer(t, ServerConfig{})
	Handle(s, "echo", echo)
	HandleStream(s, "hang", func(ctx context.Context, _ *Stream[int, int]) error {
		<-ctx.Done()
		return ctx.Err()
	})
	c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
	ctx := endsAt{t.Context(), func() {
		if live := c.link.(*connLink).large.live.Load(); live != nil {
			live.end(errSilent)
		}
	}}
	_, err := Call[[]byte, []byte](t.Context(), c, "echo", nil)
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() {
		_, err := Open[int, int](ctx, c, "hang")
		done <- err
	}()
	select {
	case err := <-done:
		require.ErrorIs(t, err, ErrUnreachable)
	case <-time.After(20 * time.Second):
		t.Fatal("Open hangs")
	}
	_, err = Call[[]byte, []byte](t.Context(), c, "echo", nil)
	require.NoError(t, err)
}

// needsHandshake connects as a client that is none of this package.
func needsHandshake(t *testing.T, w *wires) net.Conn {
	t.Helper()
	conn, err := w.Dial(t.Context())
	require.NoError(t, err)
	_, err = conn.Write(helloFrame)
	require.NoError(t, err)
	k, _, err := (&frame.Reader{From: conn, Limit: maxHello}).Next()
	require.NoError(t, err)
	require.Equal(t, kindWelcome, k)
	return conn
}

// A caller that gives credit without end and reads nothing does not fill the memory.
func TestStreamWaitsForTheConnectionWhateverItsCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewServer(ServerConfig{QueueBytes: 64 << 10})
		require.NoError(t, err)
		var sent atomic.Int64
		ended := make(chan error, 1)
		HandleStream(s, "pour", func(_ context.Context, stream *Stream[[]byte, []byte]) error {
			for sent.Load() < 64<<20 {
				if err := stream.Send(make([]byte, 4<<10)); err != nil {
					ended <- err
					return err
				}
				sent.Add(4 << 10)
			}
			ended <- nil
			return nil
		})
		w := newWires()
		serveOn(s, w)
		conn := needsHandshake(t, w)
		_, err = conn.Write(requestFrame(request{id: 1, method: []byte("pour"), window: 1 << 30}))
		require.NoError(t, err)
		_, err = conn.Write(frame.New(kindCredit, wire.AppendUvarint([]byte{1}, 1<<39)))
		require.NoError(t, err)
		synctest.Wait()
		require.LessOrEqual(t, sent.Load(), int64(3*64<<10))
		require.Positive(t, sent.Load())
		_, err = io.CopyN(io.Discard, conn, 1<<20)
		require.NoError(t, err)
		synctest.Wait()
		require.GreaterOrEqual(t, sent.Load(), int64(1<<20)-16<<10, "it goes on when it is read")
		require.LessOrEqual(t, sent.Load(), int64(1<<20+3*64<<10))
		_, err = conn.Write(frame.New(kindCancel, []byte{1}))
		require.NoError(t, err)
		require.ErrorIs(t, <-ended, context.Canceled)
		require.NoError(t, conn.Close())
		require.NoError(t, s.Close())
	})
}

// patient is a connection of which what is written waits on the way, and what is read comes slowly.
type patient struct {
	net.Conn
	way chan []byte
}

func (p *patient) Write(b []byte) (int, error) {
	p.way <- append([]byte(nil), b...)
	return len(b), nil
}

func (p *patient) Read(b []byte) (int, error) {
	time.Sleep(time.Second)
	return p.Conn.Read(b[:min(len(b), 64<<10)])
}

// A client to which answers go slowly, while the server reads nothing of it, is not silent: the server is deaf.
func TestSlowLinkIsNotTakenForADeadOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewServer(ServerConfig{QueueBytes: 1000})
		require.NoError(t, err)
		Handle(s, "large", func(context.Context, int) ([]byte, error) { return make([]byte, 2<<20), nil })
		w := newWires()
		serveOn(s, w)
		c, err := NewClient(ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
			conn, err := w.Dial(ctx)
			p := &patient{conn, make(chan []byte, 1000)}
			go func() {
				for b := range p.way {
					if _, err := conn.Write(b); err != nil {
						return
					}
				}
			}()
			t.Cleanup(func() { close(p.way) })
			return p, err
		}})
		require.NoError(t, err)
		var wg sync.WaitGroup
		errs := make(chan error, 4)
		for range cap(errs) {
			wg.Go(func() {
				_, err := Call[int, []byte](t.Context(), c, "large", 1)
				errs <- err
			})
		}
		wg.Wait()
		for range cap(errs) {
			require.NoError(t, <-errs)
		}
		require.Equal(t, uint64(1), s.Metrics().Accepted)
		require.NoError(t, c.Close())
		require.NoError(t, s.Close())
	})
}

// deaf is a connection with room for so many bytes to a server that does not read.
type deaf struct {
	net.Conn
	mu   sync.Mutex
	room int
}

func (d *deaf) Write(b []byte) (int, error) {
	d.mu.Lock()
	fits := d.room >= len(b)
	if fits {
		d.room -= len(b)
	}
	d.mu.Unlock()
	if !fits {
		return d.Conn.Write(b) // blocks until it is closed
	}
	return len(b), nil
}

// Calls that are given up leave their requests in the buffers of the connection. When these are full no caller is held
// up for longer than it is ready to wait.
func TestServerThatDoesNotReadHoldsNoCallerUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		c, err := NewClient(ClientConfig{IdleTimeout: time.Hour, Dial: func(context.Context) (net.Conn, error) {
			go func() {
				reader := frame.Reader{From: there, Limit: maxHello}
				_, _, _ = reader.Next()
				_, _ = there.Write(welcomeFrame)
			}()
			if _, err := here.Write(helloFrame); err != nil {
				return nil, err
			}
			return &deaf{Conn: here, room: 256 << 10}, nil
		}})
		require.NoError(t, err)
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			begin := time.Now()
			_, err := Call[[]byte, []byte](ctx, c, "x", make([]byte, 8<<10))
			require.Equal(t, 10*time.Millisecond, time.Since(begin))
			require.ErrorIs(t, err, context.DeadlineExceeded)
			cancel()
			synctest.Wait() // for the word that it is given up, which would take the next request along
		}
		require.NoError(t, c.Close())
		require.NoError(t, there.Close())
	})
}

// fate is a link on which a call ends after a while, as it was told.
type fate struct {
	after time.Duration
	reply []byte
	err   error
}

func (f fate) call(ctx, _ context.Context, _ *request) ([]byte, error) {
	select {
	case <-time.After(f.after):
		return f.reply, f.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (fate) close() {}

// Beside a try that may have been executed, what another one says is not the whole truth.
func TestHedgeForgetsNoTry(t *testing.T) {
	broken := errors.Join(errors.New("broken"), coterie.ErrUnknownOutcome)
	closed := fate{0, nil, coterie.ErrClosed}
	for _, c := range []struct {
		what            string
		primary, backup fate
		reply           string
		want            error
	}{
		{"a closed backup is not a response", fate{time.Second, []byte("primary"), nil}, closed, "primary", nil},
		{"nor is one without the method", fate{time.Second, []byte("primary"), nil}, fate{0, nil, rejection(UnknownMethod, "")}, "primary", nil},
		{"unknown, then rejected", fate{time.Second, nil, broken}, fate{2 * time.Second, nil, rejection(Overloaded, "")}, "", coterie.ErrUnknownOutcome},
		{"rejected, then unknown", fate{time.Second, nil, broken}, fate{0, nil, rejection(Overloaded, "")}, "", coterie.ErrUnknownOutcome},
		{"unreachable, and a closed backup", fate{time.Second, nil, ErrUnreachable}, closed, "", ErrUnreachable},
		{"an error of the handler is a response", fate{time.Second, []byte("primary"), nil}, fate{0, nil, &Error{Code: NoQuorum}}, "", coterie.ErrNoQuorum},
	} {
		synctest.Test(t, func(t *testing.T) {
			backup := newTestClient(t, ClientConfig{Addr: "x"})
			backup.link = c.backup
			client := newTestClient(t, ClientConfig{Addr: "x", Options: Options{
				Semantics: AtLeastOnce, MaxTries: 2, Hedge: time.Millisecond, Backups: []*Client{backup},
			}})
			client.link = c.primary
			got, err := Call[int, []byte](t.Context(), client, "m", 1)
			if c.want == nil {
				require.NoError(t, err, c.what)
			}
			require.ErrorIs(t, err, c.want, c.what)
			require.Equal(t, c.reply, string(got), c.what)
		})
	}
}

func TestBudgetOfExtremeRates(t *testing.T) {
	for _, rate := range []float64{math.SmallestNonzeroFloat64, 1e-12, math.MaxFloat64, math.Inf(1)} {
		b := newBudget(0.2, rate)
		for range 300 {
			d := b.need()
			require.GreaterOrEqual(t, d, time.Duration(0), "rate %g", rate)
			require.False(t, math.IsNaN(b.tokens), "rate %g", rate)
			if rate < 1 && b.tokens < 1 {
				require.Greater(t, b.need(), time.Hour)
			}
		}
	}
}

// sentTo is a transport that remembers what was sent.
type sentTo struct {
	coterie.Transport
	mu       sync.Mutex // guards payloads
	payloads [][]byte
}

func (s *sentTo) LocalID() coterie.NodeID              { return "here" }
func (s *sentTo) Receive(func(coterie.NodeID, []byte)) {}
func (s *sentTo) Send(_ coterie.NodeID, payload []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.payloads = append(s.payloads, payload)
	return nil
}

func TestEndpointRejectsStreams(t *testing.T) {
	s := newTestServer(t, ServerConfig{})
	HandleStream(s, "stream", func(context.Context, *Stream[int, int]) error { return nil })
	transport := &sentTo{}
	e := NewEndpoint(transport, s)
	q := request{id: 7, method: []byte("stream"), window: 1000}
	e.receive("there", q.appendHead([]byte{endpointFormat, kindRequest}))
	require.NoError(t, e.Close())
	require.NoError(t, s.Close()) // waits for handlers
	require.Zero(t, s.Metrics().Panics)
	require.Len(t, transport.payloads, 1)
	var p response
	require.NoError(t, p.decode(transport.payloads[0][2:]))
	require.Equal(t, uint64(7), p.id)
	require.Equal(t, UnknownMethod, p.err.Code)
	require.True(t, p.err.NotRun)
}

// The memory of a table is bounded in bytes: by errors and calls without a response as well, and for a client alone.
func TestSessionsAreBoundedInBytes(t *testing.T) {
	const most = 100 << 10
	tb, err := newTable(nil, 1000, most)
	require.NoError(t, err)
	failure := &Error{Code: Failed, Message: strings.Repeat("x", 1000)}
	for range 200 {
		id, err := tb.open(true)
		require.NoError(t, err)
		o, mine, _, rejected := tb.begin(tag{id, 1, 1}, new(call))
		require.Nil(t, rejected)
		require.True(t, mine)
		tb.end(tag{id, 1, 1}, o, failure, nil)
	}
	require.LessOrEqual(t, tb.order.Len(), most/1000)
	id, err := tb.open(true)
	require.NoError(t, err)
	const others = window / 2
	for seq := uint64(1); seq <= others; seq++ {
		_, _, _, rejected := tb.begin(tag{id, seq, 1}, new(call)) // and they run on
		require.Nil(t, rejected)
	}
	require.LessOrEqual(t, tb.order.Len(), 1+(most-others*outcomeSize)/1000)

	rejected := (*Error)(nil)
	seq := uint64(others)
	for rejected == nil {
		seq++
		var o *outcome
		g := tag{id, seq, 1}
		if o, _, _, rejected = tb.begin(g, new(call)); rejected == nil {
			tb.end(g, o, nil, make([]byte, 10<<10))
		}
	}
	require.Equal(t, Overloaded, rejected.Code)
	require.True(t, rejected.NotRun)
	require.LessOrEqual(t, tb.bytes, most+11<<10)
	_, mine, _, again := tb.begin(tag{id, seq - 1, 1}, new(call))
	require.Nil(t, again, "a response that is remembered is given")
	require.False(t, mine)
	_, mine, _, again = tb.begin(tag{id, seq, seq}, new(call))
	require.Nil(t, again, "there is room when the client waits for these no more")
	require.True(t, mine)
	require.Equal(t, outcomeSize, tb.bytes)
}

// A call that is at-most-once runs on when its connection breaks, but no longer than its server.
func TestCloseEndsACallThatHasOutlivedItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewServer(ServerConfig{})
		require.NoError(t, err)
		ended := make(chan error, 1)
		Handle(s, "hang", func(ctx context.Context, _ int) (int, error) {
			<-ctx.Done()
			ended <- ctx.Err()
			return 0, ctx.Err()
		})
		w := newWires()
		serveOn(s, w)
		c, err := NewClient(ClientConfig{Dial: w.Dial, Options: Options{Semantics: AtMostOnce}})
		require.NoError(t, err)
		result := make(chan error, 1)
		go func() {
			_, err := Call[int, int](t.Context(), c, "hang", 1)
			result <- err
		}()
		synctest.Wait()
		require.NoError(t, c.Close())
		require.ErrorIs(t, <-result, coterie.ErrUnknownOutcome)
		synctest.Wait()
		require.Empty(t, ended)
		require.NoError(t, s.Close())
		require.ErrorIs(t, <-ended, context.Canceled)
	})
}

// Only the end of the oldest call lets a client release the later answers. If a full table rejected it too, the session would stall.
func TestFullTableAdmitsTheOldestCall(t *testing.T) {
	table, err := newTable(nil, 10, 1000)
	require.NoError(t, err)
	session, err := table.open(true)
	require.NoError(t, err)
	run := func(seq, low uint64) *Error {
		g := tag{session: session, seq: seq, low: low}
		o, _, _, rejected := table.begin(g, new(call))
		if rejected == nil {
			table.end(g, o, nil, make([]byte, 1000))
		}
		return rejected
	}
	require.Nil(t, run(2, 1))
	require.ErrorIs(t, run(3, 1), coterie.ErrOverloaded)
	require.Nil(t, run(1, 1))
	require.Nil(t, run(3, 3))
}
