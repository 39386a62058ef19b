package rpc

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// paced is a connection whose writes of 32 KiB take a time each. The writes of the handshake take none.
type paced struct {
	net.Conn
	each   time.Duration
	closed chan struct{}
	once   sync.Once
}

func (p *paced) Write(b []byte) (int, error) {
	if len(b) == maxWrite {
		select {
		case <-time.After(p.each):
		case <-p.closed:
		}
	}
	return p.Conn.Write(b)
}

func (p *paced) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.Conn.Close()
}

const (
	gigabit = 250 * time.Microsecond // for one write
	stalled = time.Hour
)

// pacedClient returns a client of one server for each pace. It has Servers if pooled is set.
func pacedClient(t *testing.T, cfg ClientConfig, pooled bool, paces ...time.Duration) *Client {
	w, s := newWires(), newTestServer(t, ServerConfig{})
	Handle(s, "put", func(_ context.Context, value []byte) (int, error) { return len(value), nil })
	serveOn(s, w)
	cfg.DialAddr = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := w.Dial(ctx)
		return &paced{Conn: conn, each: paces[len(addr)-1], closed: make(chan struct{})}, err
	}
	var list ServerList
	for i := range paces {
		list.Servers = append(list.Servers, Target{Addr: strings.Repeat("s", i+1)})
	}
	if pooled {
		cfg.Servers = list
	} else {
		cfg.Addr = "s"
	}
	c := newTestClient(t, cfg)
	synctest.Wait()
	return c
}

func put(ctx context.Context, c *Client) error {
	_, err := Call[[]byte, int](ctx, c, "put", megabyte)
	return err
}

var megabyte = make([]byte, 1<<20)

// fill starts calls until the queue of a stalled connection is full.
func fill(t *testing.T, c *Client) {
	plain, err := c.With(Options{})
	require.NoError(t, err)
	for range 8 {
		go func() { _ = put(t.Context(), plain) }()
		synctest.Wait()
	}
}

func TestBurstOfLargeCallsSucceeds(t *testing.T) {
	for _, semantics := range []Semantics{Maybe, AtLeastOnce, AtMostOnce} {
		for servers := range 3 {
			synctest.Test(t, func(t *testing.T) {
				cfg := ClientConfig{Options: Options{Semantics: semantics, MaxTries: 1}}
				c := pacedClient(t, cfg, servers > 0, []time.Duration{gigabit, gigabit}[:max(servers, 1)]...)
				var callers sync.WaitGroup
				for range 40 {
					callers.Go(func() { assert.NoError(t, put(t.Context(), c), "%v, %d servers", semantics, servers) })
				}
				callers.Wait()
			})
		}
	}
}

func TestWaitForRoomIsBounded(t *testing.T) {
	retries := Options{Semantics: AtMostOnce, MaxTries: 3, TryTimeout: maxRoomWait / 10, MaxBackoff: 1, MinBackoff: 1}
	for name, c := range map[string]struct {
		cfg           ClientConfig
		timeout, want time.Duration
	}{
		"default":             {ClientConfig{}, time.Minute, maxRoomWait},
		"explicit QueueBytes": {ClientConfig{QueueBytes: 8 << 20}, time.Minute, 0},
		"deadline":            {ClientConfig{}, time.Millisecond, time.Millisecond},
		"three tries":         {ClientConfig{Options: Options{Semantics: AtLeastOnce, MaxTries: 3}}, time.Minute, maxRoomWait},
		"TryTimeout":          {ClientConfig{Options: retries}, time.Minute, 0},
	} {
		for _, pooled := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					client := pacedClient(t, c.cfg, pooled, stalled)
					fill(t, client)
					ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
					defer cancel()
					began := time.Now()
					err := put(ctx, client)
					require.ErrorIs(t, err, coterie.ErrOverloaded)
					require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
					if ctx.Err() != nil {
						require.ErrorIs(t, err, context.DeadlineExceeded)
					}
					require.LessOrEqual(t, time.Since(began), maxRoomWait+20*time.Millisecond) // with the pauses between tries
					if c.cfg.TryTimeout == 0 {
						require.InDelta(t, c.want, time.Since(began), float64(c.want/50))
					}
				})
			})
		}
	}
}

func TestCloseEndsTheWaitForRoom(t *testing.T) {
	for _, pooled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := pacedClient(t, ClientConfig{}, pooled, stalled)
			fill(t, c)
			time.AfterFunc(time.Millisecond, func() { _ = c.Close() })
			began := time.Now()
			require.ErrorIs(t, put(t.Context(), c), coterie.ErrClosed)
			require.Equal(t, time.Millisecond, time.Since(began))
		})
	}
}

func TestCallWaitsForNoRoomWhileAnotherServerHasSome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := pacedClient(t, inTurn(Options{}), true, stalled, 0)
		fill(t, c)
		fill(t, c)
		began := time.Now()
		for range 4 {
			require.NoError(t, put(t.Context(), c))
		}
		require.Zero(t, time.Since(began))
		require.NotZero(t, c.BalanceMetrics().Failovers)
	})
}

func TestClientsThatConnectAtOnceAllGetIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s := newWires(), newTestServer(t, ServerConfig{})
		Handle(s, "echo", echo)
		serveOn(s, w)
		var callers sync.WaitGroup
		for range 1000 {
			c := newTestClient(t, ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
				defer time.Sleep(time.Millisecond) // the hello is on its way
				return w.Dial(ctx)
			}})
			callers.Go(func() {
				_, err := Call[[]byte, []byte](t.Context(), c, "echo", nil)
				assert.NoError(t, err)
			})
		}
		callers.Wait()
	})
}
