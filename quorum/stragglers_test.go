package quorum_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/quorum"
)

// writer writes to a majority of a, b and c.
type writer struct {
	quorum.Stragglers
	reports chan quorum.NodeError
	copies  atomic.Int32
}

func newWriter() *writer {
	w := &writer{reports: make(chan quorum.NodeError, 100)}
	w.Report = func(err quorum.NodeError) { w.reports <- err }
	return w
}

// call ends its context at the quorum, as a handler of HTTP does.
func (w *writer) call(to func(context.Context, coterie.NodeID) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := quorum.CallWith(ctx, quorum.CallConfig{Stragglers: &w.Stragglers}, quorum.Majority("a", "b", "c"), nil,
		func(ctx context.Context, id coterie.NodeID) (int32, error) {
			if err := to(ctx, id); err != nil {
				return 0, err
			}
			return w.copies.Add(1), nil
		}).Wait()
	return err
}

// write takes the delays of a, b and c. A node with a negative delay fails at once.
func (w *writer) write(delays ...time.Duration) error {
	return w.call(func(ctx context.Context, id coterie.NodeID) error {
		delay := delays[id[0]-'a']
		if delay < 0 {
			return errRejected
		}
		select {
		case <-time.After(delay):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func TestStragglersAreBoundedInTimeAndNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newWriter(), time.Now()
		w.MaxPerNode = 2
		for range 3 {
			require.NoError(t, w.write(0, 0, time.Hour))
		}
		require.ErrorContains(t, <-w.reports, "c: quorum: canceled, because the node has Stragglers.MaxPerNode")
		for range 3 { // the silent node takes no room from a slow one
			require.NoError(t, w.write(ms, 0, 0))
			time.Sleep(time.Second)
		}
		require.Equal(t, 3*time.Second, time.Since(began), "each call returns at its quorum")

		w.Close()
		require.Equal(t, 10*time.Second, time.Since(began))
		require.EqualValues(t, 3*2+3*3, w.copies.Load())
		require.Len(t, w.reports, 2)
		require.ErrorIs(t, <-w.reports, context.DeadlineExceeded)
	})
}

func TestStragglersReportEachMissingCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWriter()
		require.NoError(t, w.write(-1, ms, ms))
		require.Equal(t, quorum.NodeError{Node: "a", Err: errRejected}, <-w.reports)
		w.Close()
		require.NoError(t, w.write(0, 0, ms))
		require.ErrorIs(t, <-w.reports, coterie.ErrClosed)
		w.Close()
	})
}

func TestPanicOfReportLeavesNoRequestBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := 0
		stragglers := quorum.Stragglers{Report: func(quorum.NodeError) {
			reports++
			panic(habittest.ErrPanic)
		}}
		stragglers.Close() // so the caller's goroutine reports d and e
		var running atomic.Int32
		call := quorum.CallWith(t.Context(), quorum.CallConfig{Stragglers: &stragglers}, quorum.Majority("a", "b", "c", "d", "e"), nil,
			func(ctx context.Context, id coterie.NodeID) (bool, error) {
				running.Add(1)
				defer running.Add(-1)
				if id >= "d" {
					<-ctx.Done()
				}
				return true, ctx.Err()
			})
		require.True(t, habittest.Survive(func() { _, _ = call.Wait() }))
		synctest.Wait()
		require.Zero(t, running.Load())
		require.Equal(t, 2, reports)
	})
}

func TestCallWithoutAQuorumLeavesNoStragglers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWriter()
		require.ErrorIs(t, w.write(-1, -1, ms), errRejected)
		require.ErrorIs(t, w.write(-1, time.Hour, time.Hour), context.DeadlineExceeded)
		w.Close()
		require.Zero(t, w.copies.Load())
		require.Empty(t, w.reports)
	})
}

func TestStragglersKeepTheirHTTPConnections(t *testing.T) {
	const writes = 100
	var connections atomic.Int32
	release, finished := make(chan bool), make(chan bool, 3)
	servers := map[coterie.NodeID]*httptest.Server{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if id == "c" {
				<-release
			}
		}))
		s.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context { connections.Add(1); return ctx }
		s.Start()
		t.Cleanup(s.Close)
		servers[id] = s
	}
	w := newWriter()
	for range writes {
		require.NoError(t, w.call(func(ctx context.Context, id coterie.NodeID) error {
			defer func() { finished <- true }()
			request, err := http.NewRequestWithContext(ctx, http.MethodPut, servers[id].URL, http.NoBody)
			if err != nil {
				return err
			}
			response, err := servers[id].Client().Do(request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		}))
		require.Len(t, finished, 2)
		release <- true
		for range servers {
			<-finished
		}
	}
	w.Close()
	require.EqualValues(t, 3*writes, w.copies.Load())
	require.Less(t, int(connections.Load()), writes/10) // three, unless net/http dials a spare one
}
