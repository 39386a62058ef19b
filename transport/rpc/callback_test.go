package rpc

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/balance"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

// requireIdle demands that neither the client nor a server has a call in progress.
func (f *farm) requireIdle() {
	f.t.Helper()
	time.Sleep(time.Second)
	for name, m := range f.client.Metrics().Methods {
		require.Zero(f.t, m.Running, "calls of %s", name)
	}
	for id, m := range f.client.BalanceMetrics().Servers {
		require.Zero(f.t, m.Running, "calls to %s", id)
		for name, m := range f.servers[string(id)].Metrics().Methods {
			require.Zero(f.t, m.Running, "handlers of %s", name)
		}
	}
}

func TestInterceptorThatOpensTwiceLeavesOneStream(t *testing.T) {
	twice := func(ctx context.Context, _ Info, request any, next Next) (any, error) {
		_, _ = next(ctx, request)
		return next(ctx, request)
	}
	onFarm(t, ClientConfig{Intercept: []Interceptor{twice}}, func(t *testing.T, f *farm) {
		stream, err := Open[string, string](t.Context(), f.client, "twice")
		require.NoError(t, err)
		require.NoError(t, stream.Close())
		f.requireIdle()
	})
}

func TestPanicOfAnInterceptorClosesTheOpenedStream(t *testing.T) {
	late := func(ctx context.Context, _ Info, request any, next Next) (any, error) {
		_, _ = next(ctx, request)
		panic(habittest.ErrPanic)
	}
	onFarm(t, ClientConfig{Intercept: []Interceptor{late}}, func(t *testing.T, f *farm) {
		require.True(t, habittest.Survive(func() { _, _ = Open[string, string](t.Context(), f.client, "twice") }))
		f.requireIdle()
	})
}

func TestPanicOfEjectEndsTheCall(t *testing.T) {
	b, err := balance.NewRoundRobin(balance.Config[coterie.NodeID]{
		Eject: func(coterie.NodeID, balance.Stats) time.Duration { panic(habittest.ErrPanic) },
	})
	require.NoError(t, err)
	onFarm(t, ClientConfig{Balance: b}, func(t *testing.T, f *farm) {
		require.True(t, habittest.Survive(func() { _, _ = Call[int, int](t.Context(), f.client, "unknown", 0) }))
		f.requireIdle()
	})
}

// watching returns an interceptor that passes the end of each stream to a function.
func watching(end func(error)) Interceptor {
	return func(ctx context.Context, _ Info, _ any, next Next) (any, error) { return WatchStream(ctx, next, end) }
}

func TestStreamEndsDespiteAPanicOfItsWatcher(t *testing.T) {
	ended := 0
	all := []Interceptor{watching(func(error) { ended++ }), watching(func(error) { panic(habittest.ErrPanic) })}
	onFarm(t, ClientConfig{Intercept: all}, func(t *testing.T, f *farm) {
		stream, err := Open[string, string](t.Context(), f.client, "twice")
		require.NoError(t, err)
		go func() { _, _ = stream.Recv() }() // synctest fails if it hangs
		synctest.Wait()
		require.True(t, habittest.Survive(func() { _ = stream.Close() }))
		require.NoError(t, stream.Close())
		require.Equal(t, 1, ended)
		f.requireIdle()

		unencodable := slices.Values([]func(){nil})
		require.True(t, habittest.Survive(func() { _, _ = CallClientStream[func(), string](t.Context(), f.client, "twice", unencodable) }))
		require.Equal(t, 2, ended)
		f.requireIdle()
	})
}

func TestClientEndsAllCallsDespiteAPanicOfAWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, w := newTestServer(t, ServerConfig{}), newWires()
		HandleServerStream(s, "wait", func(context.Context, int, func(int) error) error { return nil })
		serveOn(s, w)
		ended := 0
		c := newTestClient(t, ClientConfig{Dial: w.Dial, Intercept: []Interceptor{watching(func(error) {
			if ended++; ended == 1 {
				panic(habittest.ErrPanic)
			}
		})}})
		for range 3 {
			_, err := Open[int, int](t.Context(), c, "wait")
			require.NoError(t, err)
		}
		require.True(t, habittest.Survive(func() { _ = c.Close() }))
		require.Equal(t, 3, ended)
	})
}

// closeHook is a listener that calls a function when it closes.
type closeHook struct {
	net.Listener
	closing func()
}

func (l closeHook) Close() error {
	l.closing()
	return l.Listener.Close()
}

func TestListenerMayReadTheMetricsWhenItCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, ServerConfig{})
		serveOn(s, closeHook{newWires(), func() { s.Metrics() }})
		synctest.Wait()
		require.NoError(t, s.Shutdown(t.Context()))
	})
}

func TestJournalThatCannotSaveAResponseIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lines
		journal := new(memory)
		s, w := newTestServer(t, ServerConfig{Journal: journal, Log: log.logger()}), newWires()
		Handle(s, "fill", func(context.Context, int) (int, error) {
			journal.err = errors.New("disk full")
			return 0, nil
		})
		serveOn(s, w)
		c := newTestClient(t, ClientConfig{Dial: w.Dial, Options: Options{Semantics: AtMostOnce}})
		_, err := Call[int, int](t.Context(), c, "fill", 0)
		require.NoError(t, err)
		require.NoError(t, s.Close())
		require.Equal(t, 1, strings.Count(log.String(), "disk full"))
	})
}
