package overlap

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/txn"
)

// row is a resource with one lock. Its Prepare votes No if another transaction holds the lock.
type row struct {
	*trial
	mu     sync.Mutex
	holder txn.ID
}

func (r *row) Prepare(_ context.Context, id txn.ID) (txn.Vote, error) {
	defer r.work()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holder != "" {
		return txn.No, nil
	}
	r.holder = id
	return txn.Yes, nil
}

func (r *row) Commit(_ context.Context, id txn.ID) error {
	r.work()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holder == id {
		r.holder = ""
	}
	return nil
}

func (r *row) Abort(ctx context.Context, id txn.ID) error { return r.Commit(ctx, id) }

// Run returns before the participants commit. Even so, the next transaction of a client does not meet the lock of its last one.
func TestPrepareDoesNotOvertakeAFastCommit(t *testing.T) {
	for name, start := range map[string]commitProtocol{"twophase": startTwoPhase, "paxoscommit": startPaxosCommit} {
		for _, callbackTime := range []time.Duration{50 * us, 400 * us, 900 * us} {
			t.Run(fmt.Sprint(name, "/", callbackTime), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					tr := &trial{T: t, callbackTime: callbackTime}
					run := start(tr, func() txn.Participant { return &row{trial: tr} })
					for range 100 {
						require.NoError(t, run(t.Context(), participants, func(context.Context, txn.ID) error {
							time.Sleep(10 * us) // the last decision reaches the participants
							return nil
						}))
					}
				})
			})
		}
	}
}
