package raft

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func quiesceAfter(d time.Duration) func(*Config) { return func(c *Config) { c.QuiesceAfter = d } }

func announcesQuiet(x mail) bool { return x.decode().quiet }

func TestGroupFallsQuietOnlyAfterQuiesceAfterWithoutWork(t *testing.T) {
	g, a, _ := settled(t, 3, quiesceAfter(2*testTimeout))
	caught := g.intercept(announcesQuiet)
	g.advance(testTimeout)
	a.write("x")
	g.advance(3 * testTimeout / 2)
	require.Empty(t, *caught)
	g.advance(testTimeout)
	require.NotEmpty(t, *caught)
}

func TestGroupWithUnfinishedWorkStaysAwake(t *testing.T) {
	for name, work := range map[string]func(a *member){
		"proposal": func(a *member) { a.propose(1, "x") },
		"read":     func(a *member) { a.Read(a.g.now, 1) },
		"handover": func(a *member) { a.Transfer(a.g.now, 1, "b") },
	} {
		g, a, _ := settled(t, 3, quiesceAfter(testTimeout/5))
		caught := g.intercept(func(mail) bool { return true })
		work(a)
		g.advance(testTimeout / 2)
		require.False(t, slices.ContainsFunc(*caught, announcesQuiet), name)
	}
}

func TestQuietLeaderWakesOnlyForItsHeartbeat(t *testing.T) {
	for _, size := range []int{1, 3} {
		g, a, _ := settled(t, size, quiesceAfter(2*testTimeout))
		g.advance(7 * testTimeout / 4)
		require.Zero(t, a.Ready().Wake.UnixNano()%int64(quietFactor*testTimeout/10), size)
	}
}

func TestWokenLeaderNeedsAQuorumWithinATimeout(t *testing.T) {
	g, a, _ := settled(t, 3, quiesceAfter(testTimeout))
	g.advance(5 * testTimeout)
	g.cut["a"] = true
	a.write("x")
	g.advance(testTimeout)
	require.EqualValues(t, 1, a.Metrics().Resigned)
}

func TestWokenFollowerGivesItsLeaderATimeout(t *testing.T) {
	g, _, b := settled(t, 3, quiesceAfter(testTimeout))
	g.advance(5 * testTimeout)
	b.tick(2 * testTimeout)
	b.propose(1, "x")
	b.hear("c", message{kind: kindVote, term: 2, pre: true, lastIndex: 1, lastTerm: 1})
	require.True(t, g.take(kindVoteReply, "c")[0].refused)
}
