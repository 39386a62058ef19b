package rpc

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// startCall serves one method, and returns while a call of it runs.
func startCall(t *testing.T, s *Server, handler func(context.Context)) {
	Handle(s, "report", func(ctx context.Context, _ int) (int, error) {
		handler(ctx)
		return 0, nil
	})
	w := newWires()
	serveOn(s, w)
	c := newTestClient(t, ClientConfig{Dial: w.Dial})
	go func() { _, _ = Call[int, int](t.Context(), c, "report", 0) }()
	synctest.Wait()
}

func TestShutdownWaitsOneSecondForCancelledHandlers(t *testing.T) {
	for _, timeout := range []time.Duration{0, 20 * time.Second} {
		for _, windDown := range []time.Duration{0, time.Second / 2, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				var log lines
				s := newTestServer(t, ServerConfig{Log: log.logger()})
				startCall(t, s, func(ctx context.Context) {
					<-ctx.Done()
					time.Sleep(windDown)
				})
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				began := time.Now()
				require.ErrorIs(t, s.Shutdown(ctx), context.DeadlineExceeded)
				require.Equal(t, timeout+min(windDown, time.Second), time.Since(began))
				if windDown > time.Second {
					require.Contains(t, log.String(), "running=[report]")
				} else {
					require.NotContains(t, log.String(), "WARN")
				}
				require.NoError(t, s.Close())
				require.Equal(t, timeout+windDown, time.Since(began), "Close waits for the handler")
			})
		}
	}
}

func TestHandlerThatCallsShutdownWaitsUntilTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, result := newTestServer(t, ServerConfig{}), make(chan error, 1)
		began := time.Now()
		startCall(t, s, func(context.Context) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			result <- s.Shutdown(ctx)
		})
		require.ErrorIs(t, <-result, context.DeadlineExceeded)
		require.Equal(t, 6*time.Second, time.Since(began))
	})
}

// slowToClose is a journal whose Close takes a minute, and fails.
type slowToClose struct{ coterie.Journal }

func (slowToClose) Close() error {
	time.Sleep(time.Minute)
	return errors.New("the disk is gone")
}

func TestFailureOfTheJournalAfterShutdownIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lines
		s := newTestServer(t, ServerConfig{Journal: slowToClose{&memory{}}, Log: log.logger()})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		require.ErrorIs(t, s.Shutdown(ctx), context.DeadlineExceeded)
		require.Equal(t, 2*time.Second, time.Since(began))
		time.Sleep(time.Minute)
		require.Contains(t, log.String(), "the disk is gone")
	})
}
