package waiting_test

import (
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/waiting"
)

func TestCallbackMayTakeAnyTimeBeforeClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		waiting.NewCallbacks(nil).Run(func() { time.Sleep(time.Hour) })
		require.Equal(t, time.Hour, time.Since(began))
	})
}

func TestClosingNodeWaitsForEachShortCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		callbacks := waiting.NewCallbacks(nil)
		callbacks.BeginClose()
		calls := 0
		for want := 1; want <= 5; want++ {
			callbacks.Run(func() {
				time.Sleep(900 * time.Millisecond)
				calls++
			})
			require.Equal(t, want, calls)
		}
	})
}

func TestAbandonedCallbacksRunInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		callbacks := waiting.NewCallbacks(slog.New(slog.NewTextHandler(&log, nil)))
		began := time.Now()
		time.AfterFunc(time.Minute, callbacks.BeginClose)
		unlock := make(chan struct{})
		var got, want []int
		for i := range 100 {
			want = append(want, i)
			callbacks.Run(func() {
				<-unlock
				got = append(got, i)
			})
		}
		callbacks.Run(func() { panic("too late") })
		callbacks.RunLast(func() { got = append(got, -1) })
		require.Equal(t, time.Minute+time.Second, time.Since(began))

		close(unlock)
		synctest.Wait()
		require.Equal(t, append(want, -1), got)
		require.Regexp(t, `too late.*TestAbandonedCallbacksRunInOrder`, log.String())
	})
}

func TestGoexitOfACallbackEndsItsCaller(t *testing.T) {
	returned := false
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		waiting.NewCallbacks(nil).Run(runtime.Goexit)
		returned = true
	}()
	<-ended
	require.False(t, returned)
}
