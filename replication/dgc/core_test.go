package dgc

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/snapshot"
	"github.com/coterie-go/coterie/transport/sim"
)

var members = []coterie.NodeID{"a", "b", "c"}

var methods = []Method{Weighted, Generational, Timestamped}

func forEachMethod(t *testing.T, test func(*testing.T, Method)) {
	for _, method := range methods {
		t.Run(method.String(), func(t *testing.T) { test(t, method) })
	}
}

// cluster runs nodes over links that lose, repeat and reorder. Its model of the heap follows the calls alone.
type cluster struct {
	*sim.World
	t     *testing.T
	cuts  map[coterie.NodeID]*snapshot.Core
	roots map[ID]int // held or in flight
	links map[[2]ID]bool
	freed map[ID]bool
}

func newCluster(t *testing.T, seed uint64, method Method) *cluster {
	links := sim.Link{Loss: 0.2, Duplicate: 0.2, Reorder: 0.3}
	world, _ := sim.New(sim.Config{Seed: seed + 1, Link: links, Disk: sim.Disk{Sync: sim.Fixed(100 * time.Microsecond)}})
	c := &cluster{world, t, map[coterie.NodeID]*snapshot.Core{}, map[ID]int{}, map[[2]ID]bool{}, map[ID]bool{}}
	for _, id := range members {
		world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, _ := NewCore(Config{ID: id, Members: members, Method: method, Resend: 50 * time.Millisecond})
			c.cuts[id], _ = core.withCuts()
			return c.cuts[id], c
		}})
	}
	require.NoError(t, c.Run(time.Millisecond))
	return c
}

func (c *cluster) Event(_ time.Time, event any) {
	switch e := event.(type) {
	case Freed:
		require.False(c.t, c.reachable()[e.Object], "seed %d: %v is reachable", c.Seed(), e.Object)
		c.freed[e.Object] = true
	case snapshot.Cut:
		c.Do("a", func(_ time.Time, core coterie.Core) { core.(*Core).Sweep(e) })
	}
}

func (c *cluster) reachable() map[ID]bool {
	reached := map[ID]bool{}
	for id, n := range c.roots {
		reached[id] = n > 0
	}
	for grown := true; grown; {
		grown = false
		for l := range c.links {
			if reached[l[0]] && !reached[l[1]] {
				reached[l[1]], grown = true, true
			}
		}
	}
	return reached
}

func (c *cluster) at(id coterie.NodeID, thenRun time.Duration, f func(*Core)) {
	c.Do(id, func(_ time.Time, core coterie.Core) { f(core.(*Core)) })
	require.NoError(c.t, c.Run(thenRun))
}

func (c *cluster) sweep(thenRun time.Duration) {
	c.at("a", thenRun, func(*Core) { c.cuts["a"].Take(c.Now()) })
}

func (c *cluster) mutate(core *Core) {
	held := sortedIDs(core.Roots())
	if len(held) < 2 {
		c.roots[core.Create()]++
		return
	}
	x, y := held[c.Rand().IntN(len(held))], held[c.Rand().IntN(len(held))]
	switch draw := c.Rand().IntN(10); {
	case draw < 2 && core.Send(members[c.Rand().IntN(3)], x, nil) == nil:
		c.roots[x]++
	case draw == 2 && core.Follow(x, y) == nil:
		c.roots[y]++
	case draw == 3 && core.Unlink(x, y) == nil:
		delete(c.links, [2]ID{x, y})
	case draw < 6 && core.Link(x, y) == nil:
		c.links[[2]ID{x, y}] = true
	default:
		require.NoError(c.t, core.Drop(x))
		c.roots[x]--
	}
}

func TestExactlyTheUnreachableObjectsAreFreed(t *testing.T) {
	for seed := range testsize.Seeds(t, 10*len(methods), 500*len(methods)) {
		c := newCluster(t, seed, methods[seed%uint64(len(methods))])
		for i := range 300 {
			id := members[c.Rand().IntN(3)]
			if c.at(id, 2*time.Millisecond, c.mutate); i%20 == 0 {
				c.sweep(0)
			} else if i%33 == 0 && i < 150 {
				c.Crash(id)
				c.Restart(id)
			}
		}
		require.NoError(t, c.Run(3*time.Second))
		c.sweep(time.Minute)
		require.NotEmpty(t, c.freed)
		for id, reached := range c.reachable() {
			require.Equal(t, !reached, c.freed[id], "seed %d, object %v", seed, id)
		}
	}
}

func TestWeightOneAsksForMoreAndDecrementsCountOnce(t *testing.T) { forEachMethod(t, sendManyCopies) }

func sendManyCopies(t *testing.T, method Method) {
	c, x := newCluster(t, 0, method), ID{"a", 1}
	c.at("a", time.Second, func(core *Core) { core.Send("b", core.Create(), nil); core.Drop(x) })
	c.at("b", time.Millisecond, func(core *Core) {
		for range 60 {
			require.NoError(t, core.Send("c", x, make([]byte, 500)))
		}
		if method == Weighted {
			require.EqualValues(t, 1, core.references[x].weight)
		}
		core.Drop(x)
	})
	c.Crash("b")
	c.Restart("b")
	require.NoError(t, c.Run(5*time.Second))
	for range 60 {
		require.Empty(t, c.freed)
		c.at("c", time.Second, func(core *Core) { require.NoError(t, core.Drop(x)) })
	}
	require.True(t, c.freed[x])
	for _, repeated := range []bool{true, false} {
		clear(c.freed)
		c.Crash("a")
		c.Restart("a")
		require.NoError(t, c.Run(time.Second))
		require.Equal(t, repeated, c.freed[x], "Freed comes again until Forget")
		c.at("a", time.Second, func(core *Core) { require.NoError(t, core.Forget(x)) })
	}
}

func TestCycleOverTwoNodesNeedsTheSweep(t *testing.T) { forEachMethod(t, sweepCycle) }

func sweepCycle(t *testing.T, method Method) {
	c, x, y := newCluster(t, 0, method), ID{"a", 1}, ID{"b", 1}
	c.at("a", time.Second, func(n *Core) { n.Send("b", n.Create(), nil) })
	c.at("b", time.Second, func(n *Core) {
		require.NoError(t, errors.Join(n.Send("a", n.Create(), nil), n.Link(y, x), n.Drop(x), n.Drop(y)))
	})
	c.at("a", time.Second, func(n *Core) { require.NoError(t, errors.Join(n.Link(x, y), n.Drop(x), n.Drop(y))) })
	require.Empty(t, c.freed)
	c.sweep(time.Minute)
	require.Len(t, c.freed, 2)
}

func sample(method Method) (*Core, coterie.Ready) {
	c, _ := NewCore(Config{ID: "a", Members: members, Method: method, MaxBytes: 10})
	x := c.Create()
	c.Link(x, x)
	c.Send("b", x, []byte("note"))
	c.saveTable()
	return c, c.Ready()
}

func TestFormatAndBadInput(t *testing.T) {
	checkFormatAndBadInput(t, Weighted, "format-1.golden")
	checkFormatAndBadInput(t, Timestamped, "format-1-timestamped.golden")
}

func checkFormatAndBadInput(t *testing.T, method Method, golden string) {
	c, ready := sample(method)
	testkit.EqualGolden(t, golden, fmt.Appendf(nil, "%x\n%x\n%x\n", ready.Save, ready.Send[0].Payload, c.Graph()))
	x, unknown := ID{"a", 1}, ID{"b", 1}
	for _, err := range []error{c.Drop(unknown), c.Link(x, unknown), c.Follow(x, unknown), c.Unlink(unknown, x)} {
		require.ErrorIs(t, err, ErrNotHeld)
	}
	require.ErrorContains(t, c.Forget(x), "not freed")
	require.ErrorIs(t, c.Send("b", x, nil), coterie.ErrOverloaded)
	require.ErrorIs(t, c.Send("b", x, make([]byte, MaxNoteBytes+1)), coterie.ErrTooLarge)
	require.ErrorAs(t, c.Replay([]byte{2}), new(*coterie.FormatError))
	_, err := c.Sweep(snapshot.Cut{States: map[coterie.NodeID][]byte{"a": c.Graph()}})
	require.ErrorContains(t, err, `state of "b"`)
	require.True(t, c.out.Empty())
	other, _ := NewCore(Config{ID: "a", Members: members, Method: Generational})
	require.ErrorContains(t, other.Replay(ready.Save[0]), "Config.Method")
	require.ErrorContains(t, other.Step(time.Time{}, "a", ready.Send[0].Payload), "same Config")
}

func FuzzMalformedInputChangesNothing(f *testing.F) {
	for _, method := range methods {
		c, ready := sample(method)
		for _, seed := range append(ready.Save, ready.Send[0].Payload, c.Graph()) {
			f.Add(seed)
		}
		for kind := msgCopy; kind <= msgUnpin; kind++ {
			c.send("a", operation{kind: kind, peer: "b", id: ID{"a", 1}, count: count{1, 1, 0}})
			f.Add(c.Ready().Send[0].Payload)
		}
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, method := range methods {
			c, _ := sample(method)
			before := savedTable(c)
			_, err := c.Sweep(snapshot.Cut{States: map[coterie.NodeID][]byte{"a": input, "b": input, "c": input}})
			if err != nil && c.Step(time.Time{}, "b", input) != nil && c.Step(time.Time{}, "a", input) != nil && c.Replay(input) != nil {
				require.Equal(t, before, savedTable(c))
			}
		}
	})
}

func savedTable(c *Core) []byte {
	c.saveTable()
	records := c.Ready().Save
	return records[len(records)-1]
}
