package reigntest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
	"github.com/coterie-go/coterie/transport/sim"
)

// RequireBrokenLinksLeaveOneLeader cuts links of the leader for long. The nodes must agree on a leader and keep it, and
// return to the greatest node afterwards. The Timeout of the cores must be at most a second.
func RequireBrokenLinksLeaveOneLeader[C Core](t *testing.T, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) {
	t.Helper()
	for name, f := range map[string]struct {
		cut   [][2]int // places, from and to
		agree int      // the number of nodes, from the smallest on, that follow the greatest of them
	}{
		"the leader hears nobody":             {[][2]int{{0, 2}, {1, 2}}, 2},
		"the second does not hear the leader": {[][2]int{{2, 1}}, 3},
		"the two greatest have no link":       {[][2]int{{2, 1}, {1, 2}}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			c := New(t, 3, sim.Config{Seed: 1}, newCore)
			c.Settle("at first", 10*time.Second)
			for _, link := range f.cut {
				c.Cut(c.IDs[link[0]], c.IDs[link[1]])
			}
			require.NoError(t, c.Run(10*time.Second))
			_, epoch := c.Core(c.IDs[0]).(reign.Elector).Leader()
			changed := func() bool { return !c.Agreed(c.IDs[:f.agree]...) || c.newest[c.IDs[0]] != epoch }
			require.ErrorIs(t, c.RunUntil(changed, 20*time.Second), sim.ErrLimit)
			c.Crash(c.IDs[2])
			c.Settle("after a crash of the greatest", 5*time.Second)
			c.Restart(c.IDs[2])
			c.Heal()
			c.Settle("after healing", 5*time.Second)
		})
	}
}
