package rpc

import (
	"context"
	"iter"
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestClientStreamWithItsResponseCountsAsASuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s := newWires(), newTestServer(t, ServerConfig{})
		HandleStream(s, "m", func(ctx context.Context, stream *Stream[int, int]) error {
			defer func() { <-ctx.Done() }() // The caller closes before the call ends.
			return stream.Send(1)
		})
		serveOn(s, w)
		c := newTestClient(t, ClientConfig{Dial: w.Dial})
		_, err := CallClientStream[int, int](t.Context(), c, "m", slices.Values([]int{1}))
		require.NoError(t, err)
		require.EqualValues(t, 1, c.Metrics().Methods["m"].Calls)
		require.Zero(t, c.Metrics().Methods["m"].Errors)
	})
}

func TestClientStreamFailsIfARequestCannotBeEncoded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s := newWires(), newTestServer(t, ServerConfig{})
		HandleClientStream(s, "m", func(_ context.Context, requests iter.Seq2[float64, error]) (int, error) {
			for _, err := range requests {
				if err != nil {
					return 0, err
				}
			}
			t.Error("the handler took a part of the requests for all of them")
			return 0, nil
		})
		serveOn(s, w)
		c := newTestClient(t, ClientConfig{Dial: w.Dial})
		_, err := CallClientStream[float64, int](t.Context(), c, "m", slices.Values([]float64{1, math.NaN(), 3}))
		require.ErrorContains(t, err, "rpc: encode")
		require.EqualValues(t, 1, c.Metrics().Methods["m"].Errors)
		synctest.Wait()
	})
}
