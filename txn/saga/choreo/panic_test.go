package choreo

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/saga"
)

func panicInStep() { panic("index out of range") }

func TestStepThatDoesNotReturnIsLoggedAndRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		fail   func()
		logged string
	}{
		"panic":  {panicInStep, "a step panicked: index out of range.*choreo.panicInStep"},
		"Goexit": {runtime.Goexit, "runtime.Goexit"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, err := locking.Open(locking.Config{})
				require.NoError(t, err)
				var log testkit.Log
				calls := 0
				do := func(context.Context, *locking.Tx, saga.Call) ([]Event, error) {
					if calls++; calls == 1 {
						c.fail()
					}
					return nil, nil
				}
				s, err := Start(ctx, Config[*locking.Tx]{
					Name: "a", Steps: map[string]Step[*locking.Tx]{"go": {Do: do}}, Update: store.Update, Log: log.Logger(),
					Send: func(context.Context, string, []byte) error { return nil },
				})
				require.NoError(t, err)
				defer s.Close()
				require.NoError(t, s.Begin(ctx, "id", first))
				limited, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				require.NoError(t, s.Wait(limited, "id"))
				require.Regexp(t, c.logged, log.String())
			})
		})
	}
}
