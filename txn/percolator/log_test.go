package percolator

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestLastingFailuresInTheBackgroundAreLoggedByDefault(t *testing.T) {
	logged := testkit.DefaultLog(t)
	inWorld(t, func(t *testing.T, w *world) {
		var broken atomic.Bool
		db := w.open(hooked{w, "", func() error {
			if broken.Load() {
				return errors.New("the store is read-only")
			}
			return nil
		}}, Snapshot)
		require.NoError(t, w.begin(db, "v", "k").Commit(ctx))
		require.NoError(t, db.Update(ctx, func(tx *Tx) error { return tx.Delete("k") }))
		w.begin(db, "") // an open transaction needs renewals

		broken.Store(true)
		time.Sleep(notice.Grace / 2)
		require.Empty(t, logged.String())
		time.Sleep(2 * notice.Grace)
		require.Regexp(t, "WARN.*cannot renew.*read-only", logged.String())
		require.Regexp(t, "WARN.*a sweep has failed.*read-only", logged.String())
		require.Equal(t, 2, strings.Count(logged.String(), "\n"))
	})
}

func TestCleanupsThatKeepFailingAreLoggedByDefault(t *testing.T) {
	logged := testkit.DefaultLog(t)
	inWorld(t, func(t *testing.T, w *world) {
		var swaps atomic.Int64
		db := w.open(hooked{w, rowPrefix, func() error {
			if swaps.Add(1) > afterDecision {
				return errors.New("the store is read-only")
			}
			return nil
		}}, Snapshot)
		for _, suffix := range []string{"1", "2"} {
			require.NotContains(t, logged.String(), "cannot remove the locks")
			swaps.Store(0)
			require.NoError(t, w.begin(db, "v", "a"+suffix, "b"+suffix, "c"+suffix).Commit(ctx))
			time.Sleep(notice.Grace)
		}
		require.Regexp(t, "WARN.*cannot remove the locks.*read-only", logged.String())
	})
}
