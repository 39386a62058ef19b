package protocols

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestJoinerNeedNotListTheLeader(t *testing.T) {
	for name, contacts := range map[string]func(leader, follower id) map[id]string{
		"nobody":             func(_, _ id) map[id]string { return map[id]string{} },
		"only itself":        func(_, _ id) map[id]string { return map[id]string{"x": addressOf("x")} },
		"a follower":         func(_, follower id) map[id]string { return map[id]string{follower: addressOf(follower)} },
		"a removed member":   func(_, _ id) map[id]string { return map[id]string{"gone": addressOf("gone")} },
		"a previous address": func(leader, _ id) map[id]string { return map[id]string{leader: "old:1"} },
	} {
		t.Run(name, func(t *testing.T) {
			for _, delay := range []time.Duration{0, 150 * time.Millisecond} {
				onEach(t, both, "abc", func(c *cluster) {
					c.addressed = true
					c.delay, c.jitter = delay, 1
					leader, followers := c.begin()
					c.join = true
					c.contacts = contacts(leader, followers[0])
					for _, n := range []id{"x", "y"} { // the second node joins a later configuration
						c.start(n)
						require.NoError(c, c.nodes[leader].AddVoter(c.Context(), n, addressOf(n)))
						c.awaitRead(n)
					}
					c.stop(leader, followers[0]) // now the quorum needs both
					c.write()
				})
			}
		})
	}
}
