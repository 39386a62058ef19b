package rpc

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// stalledConn is a connection whose first Write delivers its bytes at once, and returns a second later.
type stalledConn struct {
	net.Conn
	first sync.Once
}

func (c *stalledConn) Write(b []byte) (int, error) {
	defer c.first.Do(func() { time.Sleep(time.Second) })
	return c.Conn.Write(b)
}

func TestShutdownWaitsForAClientThatWasJustWelcomed(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		here, there := net.Pipe()
		f.servers["a"].admit(&stalledConn{Conn: there})
		toA := make(chan net.Conn, 1)
		toA <- here
		c := newTestClient(t, ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
			if len(toA) > 0 {
				return <-toA, nil
			}
			return f.wiresOf("b").Dial(ctx)
		}})
		time.AfterFunc(time.Second/2, func() { f.servers["a"].Shutdown(t.Context()) })
		name, err := Call[string, string](t.Context(), c, "work", "")
		require.NoError(t, err)
		require.Equal(t, "b", name)
	})
}

func TestShutdownWelcomesNoClientThatItWillNotWaitFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, ServerConfig{})
		here, there := net.Pipe()
		s.admit(there)
		require.NoError(t, s.farewell(t.Context()))
		c := newTestClient(t, ClientConfig{Dial: func(context.Context) (net.Conn, error) { return here, nil }})
		_, err := Call[string, string](t.Context(), c, "work", "")
		require.ErrorIs(t, err, ErrUnreachable)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	})
}

func TestAStreamThatIsClosedAfterItsResponseCountsAsNoError(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		for method, errors := range map[string]uint64{"twice": 0, "unknown": 1} {
			_, err := CallClientStream[string, string](t.Context(), f.client, method, slices.Values([]string{""}))
			require.Equal(t, errors > 0, err != nil)
			require.Equal(t, errors, f.client.Metrics().Methods[method].Errors)
		}
	})
}
