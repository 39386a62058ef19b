package rpc

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// A session gives out a window of numbers from its oldest call on.
func TestSessionWithAWholeWindowInProgress(t *testing.T) {
	s := newClientSession(1)
	for range window {
		_, ok := s.begin()
		require.True(t, ok)
	}
	s.finish(2) // makes no room: the server still remembers the first
	_, ok := s.begin()
	require.False(t, ok)
	s.finish(1)
	g, ok := s.begin()
	require.True(t, ok)
	require.Equal(t, tag{session: 1, seq: window + 1, low: 3}, g)
}

// Calls go on in other sessions while slow ones hold up their own, and sessions are used again.
func TestSlowCallsHoldNobodyUp(t *testing.T) {
	s := newTestServer(t, ServerConfig{})
	release := make(chan struct{})
	Handle(s, "slow", func(context.Context, int) (int, error) { <-release; return 1, nil })
	Handle(s, "fast", func(_ context.Context, n int) (int, error) { return n, nil })
	c := newTestClient(t, ClientConfig{Addr: mustListen(t, s), Options: Options{Semantics: AtMostOnce}})
	var wg sync.WaitGroup
	for slow := range 3 {
		wg.Go(func() {
			got, err := Call[int, int](t.Context(), c, "slow", 0)
			assert.NoError(t, err)
			assert.Equal(t, 1, got)
		})
		eventually(t, "it runs", func() bool { return s.Metrics().Methods["slow"].Running == int64(slow+1) })
		for n := range window + 10 {
			got, err := Call[int, int](t.Context(), c, "fast", n)
			require.NoError(t, err)
			require.Equal(t, n, got)
		}
	}
	close(release)
	wg.Wait()
	opened := func() int {
		s.table.mu.Lock()
		defer s.table.mu.Unlock()
		return len(s.table.sessions)
	}
	sessions := opened()
	require.LessOrEqual(t, sessions, 4)
	for n := range 3 * window {
		_, err := Call[int, int](t.Context(), c, "fast", n)
		require.NoError(t, err)
	}
	require.Equal(t, sessions, opened())
}

// Calls that rest between two tries, or wait for the budget of retries, end when their client is closed.
func TestCloseEndsCallsThatRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires()
		w.down = true
		c, err := NewClient(ClientConfig{Dial: w.Dial, Options: Options{Semantics: AtLeastOnce}})
		require.NoError(t, err)
		errs := make(chan error, 1000)
		for range cap(errs) {
			go func() {
				_, err := Call[int, int](t.Context(), c, "f", 1)
				errs <- err
			}()
		}
		time.Sleep(10 * time.Second)
		closed := time.Now()
		require.NoError(t, c.Close())
		for range cap(errs) {
			err := <-errs
			require.ErrorIs(t, err, coterie.ErrClosed)
			require.ErrorIs(t, err, ErrUnreachable, "the cause is told too")
		}
		require.Zero(t, time.Since(closed))
	})
}

// ClientConfig.MaxCalls is for each client of an Endpoint: calls to a node that is silent take no room from the others.
func TestClientsOfAnEndpointAreBoundedApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wire := &sentTo{}
		e := NewEndpoint(wire, nil)
		to := func(peer coterie.NodeID) *Client {
			c, err := NewClient(ClientConfig{Endpoint: e, Peer: peer, MaxCalls: 1, Options: Options{Semantics: AtLeastOnce, MaxTries: 1}})
			require.NoError(t, err)
			return c
		}
		silent, other := to("silent"), to("other")
		go func() { _, _ = Call[int, int](t.Context(), silent, "f", 1) }()
		synctest.Wait()
		_, err := Call[int, int](t.Context(), silent, "f", 1)
		require.ErrorIs(t, err, coterie.ErrOverloaded)
		_, err = Call[int, int](t.Context(), other, "f", 1)
		require.NotErrorIs(t, err, coterie.ErrOverloaded)
		require.NoError(t, e.Close())
	})
}

// A request over the limit of the transport is not tried until the context is done.
func TestRequestThatATransportCannotCarry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := transport.NewNetwork(transport.NetworkConfig{MaxPayload: 1000})
		here, there := n.Join("here"), n.Join("there")
		e := NewEndpoint(here, nil)
		c, err := NewClient(ClientConfig{Endpoint: e, Peer: "there", Options: Options{Semantics: AtLeastOnce}})
		require.NoError(t, err)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = Call[[]byte, []byte](ctx, c, "f", make([]byte, 2000))
		require.ErrorIs(t, err, ErrTooLarge)
		require.Zero(t, time.Since(began))
		require.NoError(t, e.Close())
		require.NoError(t, here.Close())
		require.NoError(t, there.Close())
	})
}

// The handler of an at-most-once call learns that its caller has given up also when that has asked again meanwhile, over
// another connection or after Options.TryTimeout, and when it gives up between two tries.
func TestGivingUpReachesTheFirstTry(t *testing.T) {
	for name, after := range map[string]time.Duration{"while a repetition waits": 1500 * time.Millisecond, "between tries": 1001 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, err := NewServer(ServerConfig{})
				require.NoError(t, err)
				ended := make(chan error, 1)
				Handle(s, "hang", func(ctx context.Context, _ int) (int, error) {
					<-ctx.Done()
					ended <- ctx.Err()
					return 0, ctx.Err()
				})
				Handle(s, "echo", echo)
				w := newWires()
				serveOn(s, w)
				c, err := NewClient(ClientConfig{Dial: w.Dial, Options: Options{
					Semantics: AtMostOnce, TryTimeout: time.Second, MinBackoff: 100 * time.Millisecond,
				}})
				require.NoError(t, err)
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(after, cancel)
				_, err = Call[int, int](ctx, c, "hang", 1)
				require.ErrorIs(t, err, context.Canceled)
				_, err = Call[[]byte, []byte](t.Context(), c, "echo", nil) // says what is no longer in progress
				require.NoError(t, err)
				synctest.Wait()
				select {
				case err := <-ended:
					require.ErrorIs(t, err, context.Canceled)
				default:
					t.Error("the handler runs on")
				}
				require.NoError(t, c.Close())
				require.NoError(t, s.Close())
			})
		})
	}
}

// distant is a connection on which what is written takes a while.
type distant struct{ net.Conn }

func (d distant) Write(b []byte) (int, error) {
	time.Sleep(50 * time.Millisecond)
	return d.Conn.Write(b)
}

// A request that crosses with the word that the server goes is rejected, and its caller knows that it did not run.
func TestShutdownAnswersWhatIsOnItsWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewServer(ServerConfig{})
		require.NoError(t, err)
		Handle(s, "echo", echo)
		w := newWires()
		serveOn(s, w)
		c, err := NewClient(ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
			conn, err := w.Dial(ctx)
			return distant{conn}, err
		}})
		require.NoError(t, err)
		_, err = Call[[]byte, []byte](t.Context(), c, "echo", nil)
		require.NoError(t, err)
		result := make(chan error, 1)
		go func() {
			_, err := Call[[]byte, []byte](t.Context(), c, "echo", nil)
			result <- err
		}()
		synctest.Wait()
		began := time.Now()
		require.NoError(t, s.Shutdown(t.Context()))
		require.Less(t, time.Since(began), time.Second, "the client has hung up")
		err = <-result
		require.ErrorIs(t, err, ErrUnreachable)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NoError(t, c.Close())
	})
}

// The repetitions of a call that runs, or waits to run, take no worker and no place in the queue. The newest one gets the
// response, and it can give the call up.
func TestRepetitionsNeedNoWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires()
		s, err := NewServer(ServerConfig{MaxCalls: 2, MaxQueue: 1})
		require.NoError(t, err)
		release := make(chan struct{})
		Handle(s, "slow", func(ctx context.Context, n int) (int, error) {
			select {
			case <-release:
				return n, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		})
		serveOn(s, w)
		c, err := NewClient(ClientConfig{Dial: w.Dial, Options: Options{Semantics: AtMostOnce, TryTimeout: 100 * time.Millisecond, MaxBackoff: 100 * time.Millisecond}})
		require.NoError(t, err)
		ctx, giveUp := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for n := range 3 { // two run, and one waits
			wg.Go(func() {
				if n == 0 {
					_, err := Call[int, int](ctx, c, "slow", n)
					assert.ErrorIs(t, err, context.Canceled)
					return
				}
				got, err := Call[int, int](t.Context(), c, "slow", n)
				assert.NoError(t, err)
				assert.Equal(t, n, got)
			})
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		require.Greater(t, s.Metrics().Repeats, uint64(100))
		require.Zero(t, s.Metrics().Overloaded)
		for conn := range s.conns {
			conn.mu.Lock()
			require.LessOrEqual(t, len(conn.calls), 6, "each call and its newest repetition")
			conn.mu.Unlock()
		}
		giveUp()
		synctest.Wait()
		require.Equal(t, int64(2), s.Metrics().Methods["slow"].Running, "a place is free for the call that waited")
		close(release)
		wg.Wait()
		require.Empty(t, s.table.claims)
		require.NoError(t, c.Close())
		require.NoError(t, s.Close())
	})
}

// A server is away for a second while a thousand calls are in progress. All are answered within a second of its return.
func TestCallsFollowAServerThatReturns(t *testing.T) {
	for _, semantics := range []Semantics{AtLeastOnce, AtMostOnce} {
		synctest.Test(t, func(t *testing.T) {
			w := newWires()
			s, err := NewServer(ServerConfig{})
			require.NoError(t, err)
			Handle(s, "work", func(_ context.Context, n int) (int, error) {
				time.Sleep(100 * time.Millisecond)
				return n, nil
			})
			serveOn(s, w)
			c, err := NewClient(ClientConfig{Dial: w.Dial, Options: Options{Semantics: semantics}})
			require.NoError(t, err)
			var wg sync.WaitGroup
			for n := range 1000 {
				wg.Go(func() {
					got, err := Call[int, int](t.Context(), c, "work", n)
					assert.NoError(t, err)
					assert.Equal(t, n, got)
				})
			}
			time.Sleep(50 * time.Millisecond)
			w.setDown(true)
			w.cut()
			time.Sleep(time.Second)
			w.setDown(false)
			back := time.Now()
			wg.Wait()
			require.Less(t, time.Since(back), time.Second)
			require.NoError(t, c.Close())
			require.NoError(t, s.Close())
		})
	}
}

// The same over a Transport, which says neither that the server is away nor that it is back.
func TestDatagramCallsFollowAServerThatReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		s, err := NewServer(ServerConfig{})
		require.NoError(t, err)
		Handle(s, "work", func(_ context.Context, n int) (int, error) { return n, nil })
		server, client := NewEndpoint(network.Join("s"), s), NewEndpoint(network.Join("c"), nil)
		c, err := NewClient(ClientConfig{Endpoint: client, Peer: "s", Options: Options{Semantics: AtLeastOnce}})
		require.NoError(t, err)
		network.Cut("c", "s")
		var wg sync.WaitGroup
		for n := range 1000 {
			wg.Go(func() {
				_, err := Call[int, int](t.Context(), c, "work", n)
				assert.NoError(t, err)
			})
		}
		time.Sleep(time.Second)
		network.Heal("c", "s")
		back := time.Now()
		wg.Wait()
		require.Less(t, time.Since(back), time.Second)
		for _, close := range []func() error{c.Close, client.Close, server.Close, s.Close, client.transport.Close, server.transport.Close} {
			require.NoError(t, close())
		}
	})
}
