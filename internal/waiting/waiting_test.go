package waiting

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestEachCallGetsItsFirstAnswer(t *testing.T) {
	var calls Calls[int, string]
	calls.Answer(1, "unknown")
	one, two, three := calls.Add(1), calls.Add(2), calls.Add(3)
	calls.Forget(3)
	calls.Answer(3, "forgotten")
	calls.Answer(2, "two")
	calls.Answer(1, "one")
	calls.Answer(1, "again")
	require.Equal(t, []string{"one", "two"}, []string{<-one, <-two})
	require.Empty(t, three)
	require.Empty(t, calls.open)
}

func TestAwaitEndsWithTheResponseTheContextOrTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls Calls[int, string]
		stopped := make(chan struct{})
		time.AfterFunc(time.Second, func() { calls.Answer(1, "one") })
		time.AfterFunc(time.Hour, func() { close(stopped) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		got, err := Await(ctx, stopped, calls.Add(1))
		require.NoError(t, err)
		require.Equal(t, "one", got)
		_, err = Await(ctx, stopped, calls.Add(2))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = Await(t.Context(), stopped, calls.Add(3))
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}

func TestAResponseWinsOverBothErrors(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var calls Calls[int, int]
	for id := range 100 { // select chooses at random
		response := calls.Add(id)
		calls.Answer(id, id)
		got, err := Await(ctx, ctx.Done(), response)
		require.NoError(t, err)
		require.Equal(t, id, got)
	}
}
