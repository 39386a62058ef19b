package choreo

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/saga"
)

func TestAbsentServiceCausesAWarningOnlyIfItStaysAway(t *testing.T) {
	logged := testkit.DefaultLog(t)
	synctest.Test(t, func(t *testing.T) {
		store, err := locking.Open(locking.Config{})
		require.NoError(t, err)
		do := func(context.Context, *locking.Tx, saga.Call) ([]Event, error) { return nil, nil }
		s, err := Start(ctx, Config[*locking.Tx]{
			Name: "a", Steps: map[string]Step[*locking.Tx]{"go": {Do: do}}, Update: store.Update,
			Send: func(context.Context, string, []byte) error { return errors.New("connection refused") },
		})
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, s.Begin(ctx, "id", Event{To: "b", Name: "go"}))
		time.Sleep(notice.Grace / 2)
		require.Empty(t, logged.String())
		time.Sleep(2 * notice.Grace)
		require.Regexp(t, "WARN.*cannot deliver.*connection refused", logged.String())
	})
}
