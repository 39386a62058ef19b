package resource

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/txn"
)

// failsOnce calls fail in its first call.
type failsOnce struct {
	fail  func()
	calls int
}

func (r *failsOnce) Commit(context.Context, txn.ID) error {
	if r.calls++; r.calls == 1 {
		r.fail()
	}
	return nil
}

func (r *failsOnce) Abort(ctx context.Context, id txn.ID) error { return r.Commit(ctx, id) }

func (r *failsOnce) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	return txn.Yes, r.Commit(ctx, id)
}

func panicInResource() { panic("index out of range") }

func TestCallThatDoesNotReturnHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		fail           func()
		reason, logged string
	}{
		"panic":  {panicInResource, "p: the resource panicked: index out of range", "stack=.*resource.panicInResource"},
		"Goexit": {runtime.Goexit, "p: the resource called runtime.Goexit", "runtime.Goexit"},
	} {
		for _, method := range []Method{Prepare, Commit, Abort} {
			t.Run(name+"/"+method.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var log testkit.Log
					r := &failsOnce{fail: c.fail}
					caller := New(Config{Protocol: "p", Resource: r, Log: log.Logger(), Notify: func() {}})
					defer caller.Cancel()
					caller.Add(Call{ID: "id", Method: method})
					time.Sleep(time.Minute)
					results := caller.Results()
					require.Len(t, results, 1)
					require.Regexp(t, c.logged, log.String())
					if method == Prepare {
						require.Equal(t, txn.No, results[0].Vote)
						require.Equal(t, c.reason, results[0].Reason)
					} else {
						require.Equal(t, 2, r.calls)
					}
				})
			})
		}
	}
}
