package rpc

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestStreamContextEndsInTheHandlerWhenTheCallerGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s, contexts := newWires(), newTestServer(t, ServerConfig{}), make(chan context.Context)
		HandleStream(s, "wait", func(_ context.Context, stream *Stream[int, int]) error {
			contexts <- stream.Context()
			<-t.Context().Done()
			return nil
		})
		serveOn(s, w)
		stream, err := Open[int, int](t.Context(), newTestClient(t, ClientConfig{Dial: w.Dial}), "wait")
		require.NoError(t, err)
		ctx := <-contexts
		require.NoError(t, ctx.Err())
		stream.Close()
		synctest.Wait()
		require.ErrorIs(t, ctx.Err(), context.Canceled)
	})
}
