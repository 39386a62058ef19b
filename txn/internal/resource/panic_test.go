package resource

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/txn"
)

// failsOnce panics in its first call.
type failsOnce struct{ calls int }

func (r *failsOnce) Commit(context.Context, txn.ID) error {
	if r.calls++; r.calls == 1 {
		panic("index out of range")
	}
	return nil
}

func (r *failsOnce) Abort(ctx context.Context, id txn.ID) error { return r.Commit(ctx, id) }

func (r *failsOnce) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	return txn.Yes, r.Commit(ctx, id)
}

func TestPanicIsAFailureAndOnlyTheLogHasItsStack(t *testing.T) {
	for _, method := range []Method{Prepare, Commit, Abort} {
		t.Run(method.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log testkit.Log
				r := new(failsOnce)
				caller := New(Config{Protocol: "p", Resource: r, Log: log.Logger(), Notify: func() {}})
				defer caller.Cancel()
				caller.Add(Call{ID: "id", Method: method})
				time.Sleep(time.Minute)
				results := caller.Results()
				require.Len(t, results, 1)
				require.Regexp(t, "stack=.*failsOnce", log.String())
				if method == Prepare {
					require.Equal(t, txn.No, results[0].Vote)
					require.Equal(t, "p: the resource panicked: index out of range", results[0].Reason)
				} else {
					require.Equal(t, 2, r.calls)
				}
			})
		})
	}
}
