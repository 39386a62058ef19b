package raft

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/sim"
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
	require.True(t, g.take(kindVoteReply, "c")[0].rejected)
}

// TestQuietGroupWakesAtAnyRequest: the leader of a quiet group has died. Whatever a client asks a follower, and in whatever
// order, the followers notice that within a few election timeouts.
func TestQuietGroupWakesAtAnyRequest(t *testing.T) {
	for name, reads := range map[string]func(i int) bool{
		"proposals":                func(int) bool { return false },
		"reads":                    func(int) bool { return true },
		"one read, then proposals": func(i int) bool { return i == 0 },
		"one proposal, then reads": func(i int) bool { return i > 0 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newInlineCluster(t, sim.Config{}, consensus.Config{StateMachine: sizedMachine{}}, func(c *Config) { c.QuiesceAfter = 2 * time.Second }, "a", "b", "c")
			old, follower := w.elected(), w.follower()
			w.run(20 * time.Second)
			require.True(t, w.core(follower).server.timer.quiet)
			w.Crash(old)
			for i := 0; w.leader() == ""; i++ {
				require.Less(t, i, 25, "200 ms each")
				if reads(i) {
					w.inline(follower).Read(nil, func(consensus.Outcome) {})
				} else {
					w.inline(follower).Propose(consensus.Tag{}, nil, func(consensus.Outcome) {})
				}
				w.run(200 * time.Millisecond)
			}
		})
	}
}
