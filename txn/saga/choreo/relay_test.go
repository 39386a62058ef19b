package choreo

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/txn/locking"
)

// sender starts a process of the service "shop". Its events go to send.
func sender(t *testing.T, store *locking.Store, send func(context.Context, message) error) *Service[*locking.Tx] {
	t.Helper()
	s, err := Start(ctx, Config[*locking.Tx]{Name: "shop", Update: store.Update, Send: func(ctx context.Context, _ string, payload []byte) error {
		m, _ := decodeMessage(payload)
		return send(ctx, m)
	}})
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func TestAnotherProcessSendsTheStoredEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, _ := locking.Open(locking.Config{})
		sent := make(chan string, 1)
		sender(t, store, func(_ context.Context, m message) error { sent <- m.saga; return nil })
		ending := sender(t, store, func(context.Context, message) error { return io.EOF })
		require.NoError(t, ending.Begin(ctx, "id", first))
		require.NoError(t, ending.Close())
		time.Sleep(5 * time.Second)
		require.Len(t, sent, 1)
	})
}

func TestHangingMessagesDelayNoOtherSaga(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, _ := locking.Open(locking.Config{})
		var hanging atomic.Int64
		sent := make(chan string, 1)
		s := sender(t, store, func(ctx context.Context, m message) error {
			if m.name == "go" {
				sent <- m.saga
				return nil
			}
			hanging.Add(1)
			<-ctx.Done()
			return ctx.Err()
		})
		hang := func(prefix string, n int) {
			for i := range n {
				require.NoError(t, s.Begin(ctx, fmt.Sprint(prefix, i), Event{To: "a", Name: "hang"}))
			}
			time.Sleep(10 * time.Second)
		}
		hang("some", 2*pageSize)
		begun := time.Now()
		require.NoError(t, s.Begin(ctx, "id", first))
		require.Equal(t, "id", <-sent)
		require.Zero(t, time.Since(begun))
		require.EqualValues(t, 2*pageSize, hanging.Load(), "a message in flight is not sent again")
		hang("more", 3*maxFlying)
		require.LessOrEqual(t, hanging.Load(), int64(2*maxFlying))
	})
}

func TestRepeatsDelayNoNewMessage(t *testing.T) {
	for _, stuck := range []string{"fail", "hang"} {
		synctest.Test(t, func(t *testing.T) {
			store, _ := locking.Open(locking.Config{})
			sent := make(chan string, 1)
			s := sender(t, store, func(ctx context.Context, m message) error {
				switch m.name {
				case "go":
					sent <- m.saga
					return nil
				case "hang":
					<-ctx.Done()
				}
				return io.EOF
			})
			for i := range 2 * maxFlying {
				require.NoError(t, s.Begin(ctx, fmt.Sprint(stuck, i), Event{To: "a", Name: stuck}))
			}
			time.Sleep(2 * time.Minute)
			for i := range 50 {
				begun := time.Now()
				require.NoError(t, s.Begin(ctx, fmt.Sprint(i), first))
				require.Equal(t, fmt.Sprint(i), <-sent)
				require.Zero(t, time.Since(begun), stuck)
				time.Sleep(time.Second)
			}
		})
	}
}

func TestRepeatsDelayNoBurstOfNewMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, _ := locking.Open(locking.Config{})
		var sent atomic.Int64
		s := sender(t, store, func(ctx context.Context, m message) error {
			if m.name == "hang" {
				<-ctx.Done()
				return io.EOF
			}
			time.Sleep(time.Millisecond)
			sent.Add(1)
			return nil
		})
		for i := range 2 * maxFlying {
			require.NoError(t, s.Begin(ctx, fmt.Sprint("hang", i), Event{To: "a", Name: "hang"}))
		}
		time.Sleep(5 * time.Minute)
		for i := range 3 * maxFlying {
			require.NoError(t, s.Begin(ctx, fmt.Sprint(i), first))
		}
		time.Sleep(100 * time.Millisecond)
		require.EqualValues(t, 3*maxFlying, sent.Load())
	})
}

func TestSlowMessageIsSentUntilItArrivesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, _ := locking.Open(locking.Config{})
		var tries atomic.Int64
		s := sender(t, store, func(context.Context, message) error {
			time.Sleep(time.Second)
			return map[int64]error{1: io.EOF}[tries.Add(1)]
		})
		require.NoError(t, s.Begin(ctx, "id", first))
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, tries.Load())
	})
}
