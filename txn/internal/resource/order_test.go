package resource

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// waitOfLast plays the calls, and returns the delay of the last one.
func waitOfLast(t *testing.T, calls ...*planned) (wait time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		play(t, calls)
		last := calls[len(calls)-1]
		wait = last.starts[0].Sub(last.added)
	})
	return wait
}

func TestWaitShrinksAsTheResourceGetsSlower(t *testing.T) {
	const us = time.Microsecond
	for takes, want := range map[time.Duration]time.Duration{900 * us: 900 * us, 1500 * us: 500 * us, 2000 * us: 0, time.Second: 0} {
		earlier, commit := &planned{method: Commit, takes: takes}, &planned{method: Commit, pause: time.Minute, takes: takes}
		require.Equal(t, want, waitOfLast(t, earlier, commit, &planned{method: Prepare}), "decisions of %v", takes)
	}
}

func TestBlockedDecisionDoesNotDelayAllLaterPrepares(t *testing.T) {
	blocked, delayed := &planned{method: Abort, takes: time.Hour}, &planned{method: Prepare}
	require.Zero(t, waitOfLast(t, blocked, delayed, &planned{method: Prepare, pause: time.Second}))
}
