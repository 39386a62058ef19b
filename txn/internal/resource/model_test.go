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
	method  Method
	pause   time.Duration // the time since the previous call was added
	takes   time.Duration
	refuses bool // a Prepare votes No

	added  time.Time
	starts []time.Time
}

// schedule is a resource that follows a plan. The ID of a call is its index.
type schedule struct {
	mu    sync.Mutex
	calls []*planned
}

func (s *schedule) run(id txn.ID) *planned {
	i, _ := strconv.Atoi(string(id))
	call := s.calls[i]
	s.mu.Lock()
	call.starts = append(call.starts, time.Now())
	s.mu.Unlock()
	time.Sleep(call.takes)
	return call
}

func (s *schedule) Prepare(_ context.Context, id txn.ID) (txn.Vote, error) {
	if s.run(id).refuses {
		return txn.No, nil
	}
	return txn.Yes, nil
}

func (s *schedule) Commit(_ context.Context, id txn.ID) error {
	s.run(id)
	return nil
}

func (s *schedule) Abort(ctx context.Context, id txn.ID) error { return s.Commit(ctx, id) }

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

// In the model each call starts at once, on a goroutine of its own. Only a Prepare that meets a decision may start later, by 1 ms.
func TestCallsAgreeWithAGoroutineForEachCall(t *testing.T) {
	const us = time.Microsecond
	plan := rapid.Custom(func(t *rapid.T) *planned {
		return &planned{
			method:  rapid.SampledFrom([]Method{Prepare, Commit, Abort}).Draw(t, "method"),
			pause:   rapid.SampledFrom([]time.Duration{0, 70 * us, 3000 * us}).Draw(t, "pause"),
			takes:   rapid.SampledFrom([]time.Duration{0, 50 * us, 400 * us, 900 * us, 1500 * us, time.Hour}).Draw(t, "takes"),
			refuses: rapid.Bool().Draw(t, "refuses"),
		}
	})
	testsize.Checks(t, 500, 10000)
	rapid.Check(t, func(t *rapid.T) {
		calls := rapid.SliceOfN(plan, 1, 100).Draw(t, "calls")
		rapid.SyncTest(t, func(t *rapid.T) { play(t, calls) })
		var decided time.Time // the end of all decisions so far
		for i, call := range calls {
			var limit time.Duration
			if call.method == Prepare && !call.added.After(decided) {
				limit = time.Millisecond
			}
			require.LessOrEqual(t, call.starts[0].Sub(call.added), limit, "call %d", i)
			if end := call.added.Add(call.takes); call.method != Prepare && end.After(decided) {
				decided = end
			}
		}
	})
}
