package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/sim"
)

// TestQuietGroupWakesAtAnyRequest: the leader of a quiet group has died. Whatever a client asks a follower, and in whatever
// order, the followers notice that within a few election time-outs.
func TestQuietGroupWakesAtAnyRequest(t *testing.T) {
	for name, reads := range map[string]func(i int) bool{
		"proposals":                func(int) bool { return false },
		"reads":                    func(int) bool { return true },
		"one read, then proposals": func(i int) bool { return i == 0 },
		"one proposal, then reads": func(i int) bool { return i > 0 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newTown(t, sim.Config{}, consensus.Config{StateMachine: mass{}}, func(c *Config) { c.QuiesceAfter = 2 * time.Second }, "a", "b", "c")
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
