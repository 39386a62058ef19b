package rpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

func TestCallThatFoundTheSessionFullGoesOnAfterTheOldestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, pipes := newTestServer(t, ServerConfig{MaxSessionBytes: 4 << 10}), testkit.NewPipes()
		Handle(s, "sleep", func(_ context.Context, d time.Duration) ([]byte, error) {
			time.Sleep(d)
			return make([]byte, 1<<10), nil
		})
		go s.Serve(pipes)
		c := newTestClient(t, ClientConfig{Dial: pipes.Dial, Options: Options{Semantics: AtMostOnce}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go Call[time.Duration, []byte](ctx, c, "sleep", time.Second)
		synctest.Wait()
		for range 8 {
			_, err := Call[time.Duration, []byte](ctx, c, "sleep", 0)
			require.NoError(t, err)
		}
		require.Positive(t, c.Metrics().Methods["sleep"].Retries)
	})
}
