package saga_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn/saga"
)

// runCompensated runs a saga whose step is done and then undone.
func runCompensated(t *testing.T, cfg saga.Config, timeout time.Duration, do, undo func()) {
	t.Helper()
	cfg.Journal = new(host.MemoryJournal)
	cfg.Definitions = []saga.Definition{{Name: "trip", Steps: []saga.Step{{
		Name: "flight", Timeout: timeout,
		Do:   func(context.Context, saga.Call) ([]byte, error) { do(); return nil, nil },
		Undo: func(context.Context, saga.Call) error { undo(); return nil },
	}, {
		Name: "hotel", Do: func(context.Context, saga.Call) ([]byte, error) { return nil, saga.Rejected(nil) },
	}}}}
	e, err := saga.Start(cfg)
	require.NoError(t, err)
	defer e.Close()
	require.ErrorIs(t, e.Run(t.Context(), "trip", "7", nil), saga.ErrCompensated)
}

func TestAHangingStepIsLogged(t *testing.T) {
	testkit.Overdue(t, "callback=Do definition=trip id=7 step=flight", func(t *testing.T, block func()) {
		runCompensated(t, saga.Config{}, 0, block, func() {})
	})
	testkit.Overdue(t, "callback=Undo definition=trip id=7 step=flight", func(t *testing.T, block func()) {
		runCompensated(t, saga.Config{}, 0, func() {}, block)
	})
}

func TestAStepWithinALongTimeoutIsNotLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		work := func() { time.Sleep(time.Hour) }
		runCompensated(t, saga.Config{Log: log.Logger()}, time.Hour, work, work)
		require.Empty(t, log.String())
	})
}
