package rpc

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// Calls that wait for an event take no place of a call that works.
func TestWaitingCallsLeaveTheirPlaces(t *testing.T) {
	s, err := NewServer(ServerConfig{MaxCalls: 2, MaxQueue: 3})
	require.NoError(t, err)
	event, waiting := make(chan struct{}), make(chan struct{}, 100)
	Handle(s, "wait", func(ctx context.Context, _ []byte) ([]byte, error) {
		defer Waiting(ctx)()
		waiting <- struct{}{}
		<-event
		return nil, nil
	})
	Handle(s, "work", func(_ context.Context, b []byte) ([]byte, error) { return b, nil })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	c, err := NewClient(ClientConfig{Addr: l.Addr().String()})
	require.NoError(t, err)
	defer c.Close()

	var wg sync.WaitGroup
	for range 50 {
		wg.Go(func() {
			_, err := Call[[]byte, []byte](t.Context(), c, "wait", nil)
			require.NoError(t, err)
		})
		<-waiting
	}
	for range 100 {
		response, err := Call[[]byte, []byte](t.Context(), c, "work", []byte("x"))
		require.NoError(t, err)
		require.Equal(t, "x", string(response))
	}
	close(event)
	wg.Wait()
	for range 100 {
		_, err := Call[[]byte, []byte](t.Context(), c, "work", nil)
		require.NoError(t, err)
	}
	s.workers.mu.Lock()
	defer s.workers.mu.Unlock()
	require.LessOrEqual(t, s.workers.running, 2)
	require.Zero(t, s.workers.away)
}

// Only an AtLeastOnce call may run again at another server.
func TestShutdownEndsWaitingCalls(t *testing.T) {
	for _, semantics := range []Semantics{0, AtLeastOnce, AtMostOnce} {
		onFarm(t, inTurn(Options{Semantics: semantics}), func(t *testing.T, f *farm) {
			waiting, result := make(chan *Server, 3), make(chan error, 1)
			var runs atomic.Int64
			for _, s := range f.servers {
				Handle(s, "poll", func(ctx context.Context, _ string) (string, error) {
					if runs.Add(1) == 1 {
						defer Waiting(ctx)()
						waiting <- s
						<-ctx.Done()
					}
					return "", ctx.Err()
				})
			}
			go func() {
				_, err := Call[string, string](t.Context(), f.client, "poll", "")
				result <- err
			}()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			require.NoError(t, (<-waiting).Shutdown(ctx))
			if semantics == AtLeastOnce {
				require.NoError(t, <-result)
				return
			}
			require.ErrorIs(t, <-result, coterie.ErrUnknownOutcome)
			require.EqualValues(t, 1, runs.Load())
		})
	}
}

func TestShutdownWaitsForACallThatHasResumed(t *testing.T) {
	onFarm(t, inTurn(Options{}), func(t *testing.T, f *farm) {
		var shutdown sync.WaitGroup
		defer shutdown.Wait()
		for _, s := range f.servers {
			Handle(s, "poll", func(ctx context.Context, _ string) (string, error) {
				Waiting(ctx)()
				shutdown.Go(func() { _ = s.Shutdown(t.Context()) })
				time.Sleep(workTime)
				return "", ctx.Err()
			})
		}
		_, err := Call[string, string](t.Context(), f.client, "poll", "")
		require.NoError(t, err)
	})
}
