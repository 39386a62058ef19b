package saga_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/stretchr/testify/require"
)

// A saga is in progress when the program comes back with another definition of it. What is done must still be undone if a
// later step fails, and in the reverse order (Garcia-Molina and Salem, 1987, section 2), so that a definition with which
// that cannot be is rejected.
func TestDefinitionThatChangedBetweenRestarts(t *testing.T) {
	for _, c := range []struct {
		name  string
		steps []string
		want  string // in the error
	}{
		{"the same", []string{"a", "b", "d"}, ""},
		{"with steps more", []string{"new", "a", "newer", "b", "d", "newest"}, ""},
		{"without a step that is done", []string{"b", "d"}, `lacks step "a"`},
		{"without a step that is not", []string{"a", "b"}, `lacks step "d"`},
		{"in another order", []string{"b", "a", "d"}, `another order`},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, j := newServices(), &host.MemoryJournal{}
				hang := saga.Step{Name: "d", Do: func(ctx context.Context, _ saga.Call) ([]byte, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}}
				start := func(steps ...saga.Step) (*saga.Engine, error) {
					return saga.Start(saga.Config{Journal: j, Definitions: []saga.Definition{{Name: "trip", Steps: steps}}})
				}
				e, err := start(s.step("a", nil), s.step("b", nil), hang)
				require.NoError(t, err)
				require.NoError(t, e.Begin(t.Context(), "trip", "1", nil))
				synctest.Wait()
				require.NoError(t, e.Close())
				var steps []saga.Step
				for _, name := range c.steps {
					if name == "d" {
						steps = append(steps, s.step(name, rejected))
					} else {
						steps = append(steps, s.step(name, nil))
					}
				}
				e, err = start(steps...)
				if c.want != "" {
					require.ErrorContains(t, err, c.want)
					return
				}
				require.NoError(t, err)
				defer e.Close()
				require.ErrorIs(t, e.Wait(t.Context(), "1"), saga.ErrCompensated)
				require.Equal(t, []string{"a", "b", "-b", "-a"}, s.log)
			})
		})
	}
}

// A step that panics has failed, and one whose compensation panics is tried again: an engine that went down by it would
// meet the same panic at its next start, and take the other sagas with it.
func TestStepThatPanics(t *testing.T) {
	s := newServices()
	bad := s.step("d", func(saga.Call) error { panic("index out of range") })
	undo := bad.Undo
	bad.Undo = func(ctx context.Context, c saga.Call) error {
		if c.Attempt == 1 {
			panic("again")
		}
		return undo(ctx, c)
	}
	d := saga.Definition{Name: "trip", Steps: []saga.Step{s.step("a", nil), bad}}
	inBubble(t, saga.Config{Definitions: []saga.Definition{d}}, func(t *testing.T, e *saga.Engine) {
		err := e.Run(t.Context(), "trip", "1", nil)
		require.ErrorIs(t, err, saga.ErrCompensated)
		require.ErrorContains(t, err, "panic: index out of range\ngoroutine ")
		require.ErrorContains(t, err, "TestStepThatPanics")
		require.Equal(t, []string{"a", "-a"}, s.log)
	})
}

func TestFailuresThatALaterAttemptMendsAreLogged(t *testing.T) {
	var log testkit.Log
	step := saga.Step{Name: "pay", Attempts: 5, Do: func(_ context.Context, c saga.Call) ([]byte, error) {
		switch c.Attempt {
		case 1, 2:
			return nil, errors.New("status 503")
		case 3, 4:
			panic("index out of range")
		}
		return nil, nil
	}}
	cfg := saga.Config{Definitions: []saga.Definition{{Name: "trip", Steps: []saga.Step{step}}}, Log: log.Logger()}
	inBubble(t, cfg, func(t *testing.T, e *saga.Engine) {
		require.NoError(t, e.Run(t.Context(), "trip", "1", nil))
		require.Regexp(t, `^.*WARN.*step=pay.*status 503.*\n.*ERROR.*index out of range.*restart_test.go.*\n$`, log.String())
	})
}

func TestRejectionAndTheStepsThatItCancelsAreNotLogged(t *testing.T) {
	var log testkit.Log
	steps := []saga.Step{{Parallel: []saga.Step{
		{Name: "pay", Do: func(context.Context, saga.Call) ([]byte, error) { return nil, saga.Rejected(errors.New("no funds")) }},
		{Name: "book", Do: func(ctx context.Context, _ saga.Call) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}},
	}}}
	inBubble(t, saga.Config{Definitions: []saga.Definition{{Name: "trip", Steps: steps}}, Log: log.Logger()}, func(t *testing.T, e *saga.Engine) {
		require.ErrorIs(t, e.Run(t.Context(), "trip", "1", nil), saga.ErrCompensated)
		require.Empty(t, log.String())
	})
}

func TestStepThatMissesTheDeadlineOfItsSagaIsLogged(t *testing.T) {
	var log testkit.Log
	step := saga.Step{Name: "book", Do: func(ctx context.Context, _ saga.Call) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	d := saga.Definition{Name: "trip", Steps: []saga.Step{step}, Timeout: time.Second}
	inBubble(t, saga.Config{Definitions: []saga.Definition{d}, Log: log.Logger()}, func(t *testing.T, e *saga.Engine) {
		require.ErrorIs(t, e.Run(t.Context(), "trip", "1", nil), saga.ErrCompensated)
		require.Regexp(t, "WARN.*step=book", log.String())
	})
}

func TestStuckSagaIsLoggedAfterAFailureOfTheSameStep(t *testing.T) {
	var log testkit.Log
	step := saga.Step{
		Name: "pay",
		Do:   func(context.Context, saga.Call) ([]byte, error) { return make([]byte, 2<<20), nil },
		Undo: func(context.Context, saga.Call) error { return saga.Rejected(errors.New("no refund")) },
	}
	cfg := saga.Config{Definitions: []saga.Definition{{Name: "trip", Steps: []saga.Step{step}}}, Log: log.Logger()}
	inBubble(t, cfg, func(t *testing.T, e *saga.Engine) {
		require.ErrorIs(t, e.Run(t.Context(), "trip", "1", nil), saga.ErrStuck)
		require.Regexp(t, `^.*WARN.*definition=trip.*result of.*\n.*WARN.*undo=true.*no refund.*\n.*ERROR.*stuck.*no refund.*\n$`, log.String())
	})
}

func TestStepThatEndsItsGoroutineHasFailed(t *testing.T) {
	for _, parallel := range []bool{false, true} {
		t.Run(fmt.Sprint("parallel=", parallel), func(t *testing.T) {
			s := newServices()
			bad := s.step("d", func(saga.Call) error { runtime.Goexit(); return nil })
			undo, exits := bad.Undo, true
			bad.Undo = func(ctx context.Context, c saga.Call) error {
				if exits {
					runtime.Goexit()
				}
				return undo(ctx, c)
			}
			if parallel {
				idle := saga.Step{Name: "idle", Do: func(context.Context, saga.Call) ([]byte, error) { return nil, nil }}
				bad = saga.Step{Parallel: []saga.Step{bad, idle}}
			}
			d := saga.Definition{Name: "trip", Steps: []saga.Step{s.step("a", nil), bad, s.step("z", nil)}}
			inBubble(t, saga.Config{Definitions: []saga.Definition{d}}, func(t *testing.T, e *saga.Engine) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				err := e.Run(ctx, "trip", "1", nil)
				require.Equal(t, []string{"a"}, s.log, "neither a later step nor an earlier compensation")
				require.ErrorIs(t, err, saga.ErrStuck)
				exits = false
				require.NoError(t, e.Retry("1"))
				err = e.Wait(ctx, "1")
				require.Equal(t, []string{"a", "-a"}, s.log)
				require.ErrorIs(t, err, saga.ErrCompensated)
				require.ErrorContains(t, err, "Goexit")
			})
		})
	}
}

// When Close has returned nobody uses the journal any more, which the caller may close then.
func TestCloseWaitsForAllWrites(t *testing.T) {
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			j := &fakes.GatedJournal{Gate: make(chan error, 1)}
			j.Gate <- nil // for Start
			s := newServices()
			e, err := saga.Start(saga.Config{Journal: j, Definitions: []saga.Definition{trip(s, nil)}})
			require.NoError(t, err)
			for i := range 3 { // the first one writes, the others wait for the next batch
				go func() { _ = e.Begin(context.Background(), "trip", fmt.Sprint(i), nil) }()
				synctest.Wait()
			}
			closed := make(chan error, 1)
			go func() { closed <- e.Close() }()
			synctest.Wait()
			j.Gate <- nil
			synctest.Wait()
			early := len(closed) > 0
			j.Gate <- nil
			synctest.Wait()
			require.False(t, early, "a batch was still to be written")
			require.NoError(t, <-closed)
		})
	}
}
