package choreo_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/saga/choreo"
)

func TestAHangingCallbackIsLogged(t *testing.T) {
	for hanging, facts := range map[string]string{
		"Do": " saga=7 event=ordered", "Undo": " saga=7 event=ordered", "Update": "", "Send": " to=bank",
	} {
		testkit.Overdue(t, "callback="+hanging+" service=shop"+facts, func(t *testing.T, block func()) {
			compensateOrder(t, func(callback string) {
				if callback == hanging {
					block()
				}
			})
		})
	}
}

// compensateOrder runs a saga that the bank rejects. It calls enter in each callback of the shop.
func compensateOrder(t *testing.T, enter func(callback string)) {
	t.Helper()
	type step = choreo.Step[*locking.Tx]
	services := map[string]*choreo.Service[*locking.Tx]{}
	start := func(name string, log *slog.Logger, enter func(string), steps map[string]step) {
		store, err := locking.Open(locking.Config{})
		require.NoError(t, err)
		services[name], err = choreo.Start(t.Context(), choreo.Config[*locking.Tx]{
			Name: name, Steps: steps, Log: log,
			Update: func(ctx context.Context, f func(*locking.Tx) error) error {
				enter("Update")
				return store.Update(context.WithoutCancel(ctx), f)
			},
			Send: func(ctx context.Context, to string, payload []byte) error {
				enter("Send")
				return services[to].Handle(ctx, payload)
			},
		})
		require.NoError(t, err)
	}
	start("shop", nil, enter, map[string]step{"ordered": {
		Do: func(context.Context, *locking.Tx, saga.Call) ([]choreo.Event, error) {
			enter("Do")
			return []choreo.Event{{To: "bank", Name: "reserved"}}, nil
		},
		Undo: func(context.Context, *locking.Tx, saga.Call) error { enter("Undo"); return nil },
	}})
	defer services["shop"].Close()
	// The Send of the bank hangs together with the Undo of the shop.
	start("bank", slog.New(slog.DiscardHandler), func(string) {}, map[string]step{"reserved": {
		Do: func(context.Context, *locking.Tx, saga.Call) ([]choreo.Event, error) { return nil, saga.Rejected(nil) },
	}})
	defer services["bank"].Close()
	require.NoError(t, services["shop"].Begin(t.Context(), "7", choreo.Event{To: "shop", Name: "ordered"}))
	require.ErrorIs(t, services["shop"].Wait(t.Context(), "7"), saga.ErrCompensated)
}
