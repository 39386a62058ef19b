package catalog

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/membership/registry"
)

func TestFindAnswersFromMemoryUpToMaxStale(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, plain process) {
		a.cfg.MaxStale = 10 * time.Minute
		ctx, q := t.Context(), registry.Query{Service: "s"}
		mine := a.register("s", "x", 1)
		for _, p := range []process{a, plain} {
			require.Equal(t, "x:1", p.sees("s"))
			p.Cut.Store(true)
		}
		began := time.Now()
		requireStale := func() {
			t.Helper()
			found, err := a.Find(ctx, q)
			stale, ok := errors.AsType[*StaleError](err)
			require.True(t, ok, err)
			require.ErrorIs(t, err, coterie.ErrNoQuorum)
			require.Equal(t, time.Since(began), stale.Age)
			require.Equal(t, "x:1", addresses(found))
		}
		requireOnlyAnError := func(p process, service string) {
			t.Helper()
			found, err := p.Find(ctx, registry.Query{Service: service})
			require.ErrorIs(t, err, coterie.ErrNoQuorum)
			require.NotErrorAs(t, err, new(*StaleError))
			require.Nil(t, found)
		}
		settle()
		requireStale()
		requireOnlyAnError(plain, "s")
		requireOnlyAnError(a, "never read")
		require.Error(t, a.Alias(ctx, "p", "q"), "a failed write replaces the views")
		requireStale()
		time.Sleep(3 * viewIdle)
		requireStale()
		time.Sleep(a.cfg.MaxStale)
		requireOnlyAnError(a, "s")

		a.Cut.Store(false)
		settle()
		require.NoError(t, mine.Update(ctx, 2, nil))
		found, err := a.Find(ctx, q)
		require.NoError(t, err)
		require.Equal(t, 2.0, found[0].Weight)
	})
}
