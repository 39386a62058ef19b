package registry

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// checked returns an instance whose check fails while broken is set.
func checked(id string) (in Instance, broken *atomic.Bool) {
	in, broken = instance(id), new(atomic.Bool)
	in.Check = &Check{Probe: func(context.Context, string) error {
		if broken.Load() {
			return errors.New("broken")
		}
		return nil
	}}
	return in, broken
}

func TestTheInstanceOfARegistrationKeepsItsCheck(t *testing.T) {
	inGroup(t, func(t *testing.T, a, _, _ process) {
		in, broken := checked("x")
		in.Attributes = map[string]string{"k": "v"}
		first := a.register(in)
		first.Instance().Attributes["k"] = "changed in a copy"
		a.register(first.Instance())
		settle()
		require.Equal(t, in.Attributes, find(t, a, orders)[0].Attributes)
		require.Nil(t, find(t, a, orders)[0].Check)
		broken.Store(true)
		settle()
		require.Empty(t, a.sees())

		fixed, err := NewFixed(first.Instance())
		require.NoError(t, err)
		require.Nil(t, find(t, fixed, Query{Service: "orders", IncludeUnhealthy: true})[0].Check)
	})
}

func TestUpdateKeepsTheInstanceListedAndChecked(t *testing.T) {
	inGroup(t, func(t *testing.T, a, b, _ process) {
		ctx, attributes := t.Context(), map[string]string{"k": "v"}
		in, broken := checked("x")
		mine := a.register(in)
		settle()
		next := pull(t, b.Watch(ctx, orders))
		next()
		require.ErrorIs(t, mine.Update(ctx, math.NaN(), nil), ErrInvalid)
		require.ErrorIs(t, mine.Update(ctx, 1, map[string]string{"k": strings.Repeat("v", 16<<10)}), coterie.ErrTooLarge)
		require.NoError(t, mine.Update(ctx, 3, attributes))
		for _, got := range []Instance{find(t, a, orders)[0], mine.Instance(), next().Instances[0]} {
			require.Equal(t, []any{3.0, attributes, false}, []any{got.Weight, got.Attributes, got.Unhealthy})
		}
		broken.Store(true)
		require.Equal(t, []string{"x"}, next().Left)
		require.NoError(t, Remove(ctx, a.Gossip, "orders", "x"))
		require.ErrorIs(t, mine.Update(ctx, 4, nil), ErrRemoved)
	})
}

// shakyEntry stores each write, and loses the responses while it is deaf.
type shakyEntry struct {
	deaf   atomic.Bool
	stored atomic.Pointer[Instance]
}

func (e *shakyEntry) Write(ctx context.Context, in Instance) error {
	if e.stored.Store(&in); e.deaf.Load() {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (e *shakyEntry) Wait(ctx context.Context)     { <-ctx.Done() }
func (e *shakyEntry) Delete(context.Context) error { return nil }

func TestAFailedUpdateIsUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registrar, _ := NewRegistrar(Options{})
		defer registrar.Close(t.Context())
		entry := new(shakyEntry)
		mine, err := registrar.Register(t.Context(), instance("x"), entry)
		require.NoError(t, err)
		entry.deaf.Store(true)
		for _, begun := range []bool{true, false} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := mine.Update(ctx, 2, nil)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, begun, errors.Is(err, coterie.ErrUnknownOutcome))
		}
		entry.deaf.Store(false)
		settle()
		require.Equal(t, 2.0, mine.Instance().Weight+entry.stored.Load().Weight)
		require.NoError(t, mine.Close(t.Context()))
		require.ErrorIs(t, mine.Update(t.Context(), 2, nil), coterie.ErrClosed)
	})
}
