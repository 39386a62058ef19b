package centralized

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
)

// A lasting fault of the links of one node, which also wants the name, costs the two others one failover. Then they enter
// as fast as before.
func TestMajorityGoesOnBesideBrokenLinks(t *testing.T) {
	type link struct{ from, to int }
	type fault struct {
		victim int
		cut    []link
	}
	faults := map[string]fault{}
	for i := range 3 {
		faults[fmt.Sprint(i, " hears nobody")] = fault{i, []link{{(i + 1) % 3, i}, {(i + 2) % 3, i}}}
		faults[fmt.Sprint("nobody hears ", i)] = fault{i, []link{{i, (i + 1) % 3}, {i, (i + 2) % 3}}}
	}
	for i := range 2 {
		faults[fmt.Sprint(i, " does not hear the coordinator")] = fault{i, []link{{2, i}}}
		faults[fmt.Sprint("the coordinator does not hear ", i)] = fault{i, []link{{i, 2}}}
		faults[fmt.Sprint(i, " has no link to the coordinator")] = fault{i, []link{{i, 2}, {2, i}}}
	}
	for name, f := range faults {
		t.Run(name, func(t *testing.T) {
			c := newWorldOf(t, 3, sim.Config{Seed: 1}, 5*time.Second, func(id coterie.NodeID, peers []coterie.NodeID, core *Core) peertest.Core {
				e, err := bully.NewCore(bully.Config{ID: id, Peers: peers})
				require.NoError(t, err)
				core.cfg.Resend = 100 * time.Millisecond // the default
				return &beside{election: e, Core: core}
			})
			require.NoError(t, c.Each(time.Minute, "x"))
			require.NoError(t, c.Run(5*time.Second))
			for _, l := range f.cut {
				c.Cut(c.IDs[l.from], c.IDs[l.to])
			}
			c.Request(c.IDs[f.victim], "x")
			majority := slices.Delete(slices.Clone(c.IDs), f.victim, f.victim+1)
			enter := func(id coterie.NodeID, limit time.Duration) (token uint64) {
				c.Request(id, "x")
				require.NoError(t, c.RunUntil(func() bool { return c.Holds(id, "x") }, limit), "%s at %v", id, c.Elapsed())
				token, _ = c.core(id).Holding("x")
				c.Release(id, "x")
				require.NoError(t, c.Run(time.Second))
				return token
			}
			require.NoError(t, c.Run(10*time.Millisecond))
			for range 3 {
				enter(majority[0], 12*time.Second)
				enter(majority[1], 12*time.Second)
			}
			first := enter(majority[1], 20*time.Millisecond)
			for i := range uint64(30) {
				require.Equal(t, first+1+i, enter(majority[i%2], 20*time.Millisecond), "one coordinator grants, in one epoch")
			}
			c.Heal()
			c.TakeBack(c.IDs[f.victim], "x")
			require.NoError(t, c.Each(time.Minute, "x"))
		})
	}
}
