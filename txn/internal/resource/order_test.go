package resource

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// round returns a Commit and then a Prepare for each client, long after the previous round.
func round(clients int, commit time.Duration) (calls []*planned) {
	for range clients {
		calls = append(calls, &planned{method: Commit, takes: commit}, &planned{method: Prepare})
	}
	calls[0].pause = time.Minute
	return calls
}

// waitOfLast plays the rounds, and returns the delay of the last call.
func waitOfLast(t *testing.T, rounds ...[]*planned) (wait time.Duration) {
	calls := slices.Concat(rounds...)
	synctest.Test(t, func(t *testing.T) { play(t, calls) })
	last := calls[len(calls)-1]
	return last.starts[0].Sub(last.added)
}

func TestPreparesWaitOnlyWhileThatCostsLittle(t *testing.T) {
	const us = time.Microsecond
	for _, c := range []struct {
		clients               int
		commit, first, second time.Duration // the last two are the waits in these rounds
	}{
		{1, 999 * us, 999 * us, 999 * us},
		{1, time.Second, 1000 * us, 0},
		{8, 100 * us, 100 * us, 100 * us},
		{8, 200 * us, 200 * us, 0},
		{64, 50 * us, 50 * us, 0},
	} {
		require.Equal(t, c.first, waitOfLast(t, round(c.clients, c.commit)), "%+v", c)
		require.Equal(t, c.second, waitOfLast(t, round(c.clients, c.commit), round(c.clients, c.commit)), "%+v", c)
	}
}

// The slow decision has ended by the last round, or still blocks.
func TestPreparesWaitAgainLongAfterASlowDecision(t *testing.T) {
	const commit = 100 * time.Microsecond
	for _, slow := range []time.Duration{time.Second, time.Hour} {
		require.Zero(t, waitOfLast(t, round(1, slow), round(memory-1, 0), round(1, commit)))
		require.Equal(t, commit, waitOfLast(t, round(1, slow), round(memory, 0), round(1, commit)))
	}
}

func TestVoteNoMakesEvenCostlyWaitsWorthwhile(t *testing.T) {
	const commit = 400 * time.Microsecond
	no := func() []*planned { return []*planned{{method: Prepare, pause: time.Minute, refuses: true}} }
	require.Equal(t, commit, waitOfLast(t, round(64, commit), no(), round(64, commit), round(64, commit)))
	require.Equal(t, commit, waitOfLast(t, no(), round(2*memory, commit), round(64, commit)), "the vote outlasts other observations")
	require.Zero(t, waitOfLast(t, no(), round(refusalMemory, commit), round(64, commit)), "the vote is long ago")
	require.Zero(t, waitOfLast(t, round(1, time.Second), no(), round(1, time.Second)), "the wait would time out")
}

// An occasional No would otherwise add the time of a Commit to each transaction of a slow resource.
// A Prepare that is only a little late must not end the waits, because a lone client would then meet its own locks.
func TestOnlyALateVoteEndsTheWaits(t *testing.T) {
	const us = time.Microsecond
	for _, c := range []struct{ commit, prepare, nextWait time.Duration }{
		{300 * us, 1200 * us, 300 * us},
		{300 * us, 1700 * us, 300 * us},
		{300 * us, 1701 * us, 0},
		{900 * us, 1200 * us, 0},
	} {
		slow := round(1, c.commit)
		slow[1].takes, slow[1].refuses = c.prepare, true
		require.Equal(t, c.nextWait, waitOfLast(t, slow, round(1, c.commit)), "%+v", c)
	}
}

// A resource with a slow Prepare now and then would otherwise never get its calls in order again.
func TestLateVoteDoesNotProlongTheOverlap(t *testing.T) {
	const commit = 100 * time.Microsecond
	late := func() []*planned { return []*planned{{method: Prepare, pause: time.Minute, takes: time.Second}} }
	require.Equal(t, commit, waitOfLast(t, late(), round(memory/2, 0), late(), round(memory/2, 0), round(1, commit)))
}

// Over a slow link a Prepare meets only the end of a slow Commit. No wait times out, but each one would delay its client.
func TestSlowDecisionEndsTheWaits(t *testing.T) {
	const us = time.Microsecond
	overLink := func() []*planned {
		calls := round(1, 1300*us)
		calls[1].pause = 400 * us
		return calls
	}
	require.Equal(t, 900*us, waitOfLast(t, overLink()))
	require.Zero(t, waitOfLast(t, overLink(), overLink()))
}
