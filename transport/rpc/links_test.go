package rpc

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/internal/frame"
)

// The first calls of a client, made at once, share a session: each that a server opens may push out another's.
func TestFirstCallsShareASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, ServerConfig{})
		Handle(s, "echo", echo)
		w := newWires()
		defer w.Close()
		serveOn(s, w)
		c := newTestClient(t, ClientConfig{Dial: w.Dial, Options: Options{Semantics: AtMostOnce}})
		given, giveUp := context.WithCancel(t.Context())
		giveUp()
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				if i%10 == 0 {
					_, _ = Call[[]byte, []byte](endsAt{given, func() {}}, c, "echo", nil)
					return
				}
				_, err := Call[[]byte, []byte](t.Context(), c, "echo", nil)
				require.NoError(t, err)
			})
		}
		wg.Wait()
		s.table.mu.Lock()
		defer s.table.mu.Unlock()
		require.Len(t, s.table.sessions, 1)
	})
}

// A call whose session is requested by another that is given up requests it itself, and one that ends does not wait.
func TestSessionOfACallThatIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, ServerConfig{})
		Handle(s, "echo", echo)
		w := newWires()
		defer w.Close()
		c := newTestClient(t, ClientConfig{Dial: w.Dial, Options: Options{Semantics: AtMostOnce}})
		call := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, err := Call[[]byte, []byte](ctx, c, "echo", nil)
			return err
		}
		errs := make(chan error, 2)
		go func() { errs <- call(2 * time.Second) }()
		synctest.Wait()
		go func() { errs <- call(time.Minute) }()
		synctest.Wait()
		began := time.Now()
		err := call(time.Second)
		require.ErrorIs(t, err, ErrUnreachable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Second, time.Since(began))
		require.ErrorIs(t, <-errs, context.DeadlineExceeded)
		serveOn(s, w)
		require.NoError(t, <-errs)
	})
}

// late is a context that is looked at only after what goes on has happened.
type late struct{ context.Context }

func (l late) Done() <-chan struct{} {
	time.Sleep(time.Millisecond)
	return l.Context.Done()
}

// A server that completes the handshake and hangs up at once is not dialled as fast as it can answer.
func TestServerThatHangsUpIsDialledWithPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		c := newTestClient(t, ClientConfig{Dial: func(context.Context) (net.Conn, error) {
			dials++
			here, there := net.Pipe()
			go func() {
				defer there.Close()
				_, _, _ = (&frame.Reader{From: there, Limit: maxHello}).Next()
				_, _ = there.Write(welcomeFrame)
			}()
			return here, nil
		}})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := Call[[]byte, []byte](late{ctx}, c, "echo", nil)
		require.ErrorIs(t, err, ErrUnreachable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Greater(t, dials, 3)
		require.Less(t, dials, 30)

		done := make(chan error, 1)
		go func() {
			_, err := Call[[]byte, []byte](late{t.Context()}, c, "echo", nil)
			done <- err
		}()
		time.Sleep(10 * time.Second)
		began := time.Now()
		require.NoError(t, c.Close())
		require.Error(t, <-done)
		require.Less(t, time.Since(began), 10*time.Millisecond)
	})
}

// stuck is a connection on which a large write takes until it is closed, and a while longer.
type stuck struct {
	net.Conn
	closed chan struct{}
	once   sync.Once
	over   atomic.Bool
}

func (s *stuck) Write(b []byte) (int, error) {
	if len(b) < 1<<10 {
		return s.Conn.Write(b)
	}
	<-s.closed
	time.Sleep(time.Second)
	s.over.Store(true)
	return 0, net.ErrClosed
}

func (s *stuck) Close() error {
	s.once.Do(func() { close(s.closed) })
	return s.Conn.Close()
}

// Close waits for the goroutine that writes.
func TestCloseWaitsForWhoWrites(t *testing.T) {
	for _, side := range []string{"client", "server"} {
		t.Run(side, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestServer(t, ServerConfig{})
				release := make(chan struct{})
				HandleStream(s, "large", func(_ context.Context, stream *Stream[[]byte, []byte]) error {
					<-release
					return stream.Send(make([]byte, 100<<10))
				})
				Handle(s, "echo", echo)
				here, there := net.Pipe()
				near := &stuck{Conn: here, closed: make(chan struct{})}
				far := &stuck{Conn: there, closed: make(chan struct{})}
				s.admit(far)
				c := newTestClient(t, ClientConfig{Dial: func(context.Context) (net.Conn, error) { return near, nil }})
				if side == "client" {
					go func() { _, _ = Call[[]byte, []byte](t.Context(), c, "echo", make([]byte, 100<<10)) }()
					synctest.Wait()
					require.NoError(t, c.Close())
					require.True(t, near.over.Load())
					return
				}
				stream, err := Open[[]byte, []byte](t.Context(), c, "large")
				require.NoError(t, err)
				synctest.Wait()
				close(release)
				synctest.Wait()
				require.NoError(t, s.Close())
				require.True(t, far.over.Load())
				require.NoError(t, stream.Close())
			})
		})
	}
}
