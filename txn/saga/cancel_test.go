package saga_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn/saga"
)

// stubborn is a step that takes a second, and succeeds although its context is done.
func stubborn(name string, calls chan<- string) saga.Step {
	return saga.Step{
		Name: name,
		Do: func(context.Context, saga.Call) ([]byte, error) {
			calls <- name
			time.Sleep(time.Second)
			return []byte("receipt"), nil
		},
		Undo: func(_ context.Context, c saga.Call) error {
			calls <- "undo " + name + " " + string(c.Results[name])
			return nil
		},
	}
}

func startEngine(t *testing.T, journal coterie.Journal, definitions ...saga.Definition) *saga.Engine {
	e, err := saga.Start(saga.Config{Journal: journal, Definitions: definitions})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	return e
}

func TestCancelLastsThroughARestart(t *testing.T) {
	for end, undo := range map[string]string{"close": "undo pay receipt", "crash": "undo pay ", "two crashes": "undo pay "} {
		t.Run(end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls, journal := make(chan string, 9), new(host.MemoryJournal)
				order := saga.Definition{Name: "order", Steps: []saga.Step{stubborn("pay", calls), stubborn("ship", calls)}}
				e := startEngine(t, journal, order)
				require.NoError(t, e.Begin(t.Context(), "order", "1", nil))
				require.Equal(t, "pay", <-calls)
				require.NoError(t, e.Cancel("1", errors.New("changed my mind")))
				require.NoError(t, e.Cancel("1", errors.New("a second reason")))
				if end != "close" {
					journal = firstRecords(t, journal, 4)
				}
				require.NoError(t, e.Close())
				require.ErrorIs(t, e.Cancel("1", nil), coterie.ErrClosed)
				if end == "two crashes" {
					require.Error(t, startEngine(t, journal, order).Wait(t.Context(), "1"))
					require.Equal(t, undo, <-calls)
					journal = firstRecords(t, journal, 1) // the checkpoint of that start
				}

				err := startEngine(t, journal, order).Wait(t.Context(), "1")
				require.ErrorIs(t, err, saga.ErrCompensated)
				require.ErrorContains(t, err, "cancelled: changed my mind")
				require.Equal(t, undo, <-calls)
				require.Empty(t, calls)
			})
		})
	}
}

func firstRecords(t *testing.T, from coterie.Journal, count int) *host.MemoryJournal {
	var records [][]byte
	require.NoError(t, from.Replay(func(record []byte) error { records = append(records, record); return nil }))
	to := new(host.MemoryJournal)
	require.NoError(t, to.Append(records[:count]...))
	return to
}

func TestCancelFromTheLastStepComesTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e *saga.Engine
		cancel := func(_ context.Context, c saga.Call) ([]byte, error) { return nil, e.Cancel(c.Saga, nil) }
		journal, order := new(host.MemoryJournal), saga.Definition{Name: "order", Steps: []saga.Step{{Name: "ship", Do: cancel}}}
		for range 2 {
			e = startEngine(t, journal, order)
			require.NoError(t, e.Run(t.Context(), "order", "1", nil))
			status, err := e.Status("1")
			require.NoError(t, err)
			require.Empty(t, status.Reason)
			require.NoError(t, e.Close())
		}
	})
}

// The test follows both procedures of the package comment.
func TestWithdrawADeployThatAddedAStep(t *testing.T) {
	for _, name := range []string{"order", "order-2"} {
		synctest.Test(t, func(t *testing.T) {
			journal, s := new(host.MemoryJournal), newServices()
			hang := func(ctx context.Context, _ saga.Call) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }
			previous := saga.Definition{Name: "order", Steps: []saga.Step{s.step("a", nil)}}
			deployed := []saga.Definition{{Name: name, Steps: []saga.Step{s.step("a", nil), {Name: "new", Do: hang}}}}
			if name != previous.Name {
				deployed = append(deployed, previous)
			}
			e := startEngine(t, journal, deployed...)
			require.NoError(t, errors.Join(e.Begin(t.Context(), name, "1", nil), e.Close()))
			_, err := saga.Start(saga.Config{Journal: journal, Definitions: []saga.Definition{previous}})
			require.ErrorContains(t, err, "lacks")

			e = startEngine(t, journal, deployed...)
			require.NoError(t, e.Cancel("1", nil))
			synctest.Wait()
			require.Empty(t, e.Unfinished())
			require.NoError(t, e.Close())
			require.NoError(t, startEngine(t, journal, previous).Run(t.Context(), "order", "2", nil))
		})
	}
}

func TestWithdrawAStepWhoseUndoFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal := new(host.MemoryJournal)
		start := func(undone error) *saga.Engine {
			hang := func(ctx context.Context, _ saga.Call) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }
			undo := func(context.Context, saga.Call) error { return undone }
			return startEngine(t, journal, saga.Definition{Name: "order", Steps: []saga.Step{{Name: "new", Do: hang, Undo: undo}}})
		}
		e := start(errors.New("the service is down"))
		require.NoError(t, e.Begin(t.Context(), "order", "1", nil))
		synctest.Wait()
		require.NoError(t, e.Cancel("1", nil))
		require.ErrorIs(t, e.Wait(t.Context(), "1"), saga.ErrStuck)
		require.NoError(t, e.Close())

		e = start(nil)
		require.ErrorIs(t, e.Wait(t.Context(), "1"), saga.ErrCompensated)
		require.Empty(t, e.Unfinished())
	})
}

// syncingJournal takes 5 ms for each sync.
type syncingJournal struct{ host.MemoryJournal }

func (j *syncingJournal) Append(records ...[]byte) error {
	time.Sleep(5 * time.Millisecond)
	return j.MemoryJournal.Append(records...)
}

// A loop would take 2.5 s, and each saga ends after 2 s.
func TestConcurrentCancellationsShareTheirSyncs(t *testing.T) {
	const sagas = 500
	synctest.Test(t, func(t *testing.T) {
		calls := make(chan string, 4*sagas)
		e := startEngine(t, new(syncingJournal), saga.Definition{Name: "order", Steps: []saga.Step{stubborn("pay", calls), stubborn("ship", calls)}})
		forEach := func(call func(id string) error) error {
			var callers errgroup.Group
			for i := range sagas {
				callers.Go(func() error { return call(strconv.Itoa(i)) })
			}
			return callers.Wait()
		}
		require.NoError(t, forEach(func(id string) error { return e.Begin(t.Context(), "order", id, nil) }))
		began := time.Now()
		require.NoError(t, forEach(func(id string) error { return e.Cancel(id, nil) }))
		require.Less(t, time.Since(began), 50*time.Millisecond)
		for i := range sagas {
			require.ErrorIs(t, e.Wait(t.Context(), strconv.Itoa(i)), saga.ErrCompensated)
		}
	})
}
