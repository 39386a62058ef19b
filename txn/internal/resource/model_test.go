package resource

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
)

// planned is a call in a schedule.
type planned struct {
	method Method
	pause  time.Duration // the time since the previous call was added
	takes  time.Duration

	added  time.Time
	starts []time.Time
}

// schedule is a resource that follows a plan. The ID of a call is its index.
type schedule struct {
	mu    sync.Mutex
	calls []*planned
}

func (s *schedule) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	return txn.Yes, s.Commit(ctx, id)
}
func (s *schedule) Abort(ctx context.Context, id txn.ID) error { return s.Commit(ctx, id) }

func (s *schedule) Commit(_ context.Context, id txn.ID) error {
	i, err := strconv.Atoi(string(id))
	s.mu.Lock()
	s.calls[i].starts = append(s.calls[i].starts, time.Now())
	s.mu.Unlock()
	time.Sleep(s.calls[i].takes)
	return err
}

// play makes the calls in a bubble, and checks that each is made once and has one result.
func play(t require.TestingT, calls []*planned) {
	c := New(Config{Resource: &schedule{calls: calls}, Notify: func() {}})
	defer c.Cancel()
	for i, call := range calls {
		time.Sleep(call.pause)
		call.added = time.Now()
		c.Add(Call{ID: txn.ID(strconv.Itoa(i)), Method: call.method})
	}
	c.Wait()
	require.Len(t, c.Results(), len(calls))
	for _, call := range calls {
		require.Len(t, call.starts, 1)
	}
}

func drawCalls(t *rapid.T, takes ...time.Duration) []*planned {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *planned {
		return &planned{
			method: rapid.SampledFrom([]Method{Prepare, Commit, Abort}).Draw(t, "method"),
			pause:  rapid.SampledFrom([]time.Duration{0, 70 * time.Microsecond, 3 * time.Millisecond}).Draw(t, "pause"),
			takes:  rapid.SampledFrom(takes).Draw(t, "takes"),
		}
	}), 1, 100).Draw(t, "calls")
}

// In the model each call has a goroutine of its own, and a Prepare waits for all earlier decisions.
func TestFastResourceAgreesWithTheModel(t *testing.T) {
	testsize.Checks(t, 200, 10000)
	rapid.Check(t, func(t *rapid.T) {
		calls := drawCalls(t, 0, 50*time.Microsecond, 400*time.Microsecond, 999*time.Microsecond)
		rapid.SyncTest(t, func(t *rapid.T) {
			play(t, calls)
			var decided time.Time // the end of all decisions so far
			for i, call := range calls {
				want := call.added
				if call.method == Prepare && decided.After(want) {
					want = decided
				}
				require.Equal(t, want, call.starts[0], "call %d", i)
				if end := want.Add(call.takes); call.method != Prepare && end.After(decided) {
					decided = end
				}
			}
		})
	})
}

func TestAnyResourceDelaysOnlyAPrepareAndOnlyBriefly(t *testing.T) {
	testsize.Checks(t, 200, 10000)
	rapid.Check(t, func(t *rapid.T) {
		calls := drawCalls(t, 0, 400*time.Microsecond, 1500*time.Microsecond, 10*time.Millisecond, time.Hour)
		rapid.SyncTest(t, func(t *rapid.T) {
			play(t, calls)
			for i, call := range calls {
				var limit time.Duration
				if call.method == Prepare {
					limit = 2 * time.Millisecond
				}
				require.LessOrEqual(t, call.starts[0].Sub(call.added), limit, "call %d", i)
			}
		})
	})
}
