package leaderless_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/leaderless"
)

// The operator is slow: clients write between any two calls of SetPlacement. A node restarts after each call, and after each step.
func TestNoCallFailsDuringAChangeOfPlacement(t *testing.T) {
	all := []coterie.NodeID{"e", "d", "c", "b", "a"} // the new nodes first
	for name, rings := range map[string][2][]coterie.NodeID{"add two": {all[2:], all}, "remove one": {all, all[1:]}} {
		t.Run(name, func(t *testing.T) {
			before, after := rings[0], rings[1]
			configure := func(cfg *leaderless.Config) { require.NoError(t, cfg.Ring.Set(before...)) }
			inBubble(t, configure, func(t *testing.T, c *cluster) {
				keys := 0
				for _, step := range [][2][]coterie.NodeID{{before, after}, {after, before}, {after, nil}} {
					for _, id := range all {
						p := leaderless.Placement{Ring: c.ring(step[0]...)}
						if step[1] != nil {
							p.Also = c.ring(step[1]...)
						}
						require.NoError(t, c.nodes[id].SetPlacement(t.Context(), p))
						c.stop(id)
						c.start(id)
						time.Sleep(time.Second) // a coordinator outside the ring learns late of a restart
						for _, writer := range slices.Repeat(before, 10) {
							require.NoError(t, c.nodes[writer].Put(t.Context(), fmt.Sprint(keys), []byte("v"), nil), "step %v at %s", step, id)
							keys++
						}
					}
					time.Sleep(time.Minute)
					c.restartAndRead(keys)
				}
				copies := 0
				for _, n := range c.nodes {
					s, err := n.Status(t.Context())
					require.NoError(t, err)
					copies += s.Keys
				}
				require.Equal(t, 3*keys, copies, "the former replicas have handed all keys over")
			}, all...)
		})
	}
}

func (c *cluster) restartAndRead(keys int) {
	for _, id := range c.ids {
		c.stop(id)
		c.start(id)
	}
	for key := range keys {
		got, err := c.nodes[c.ids[key%len(c.ids)]].Get(c.t.Context(), fmt.Sprint(key))
		require.NoError(c.t, err)
		require.Equal(c.t, [][]byte{[]byte("v")}, got.Siblings)
	}
}

func TestRebuildDoesNotWaitForTheHandlerOfItsEvents(t *testing.T) {
	var rebuilding sync.WaitGroup
	blocking := func(cfg *leaderless.Config) {
		cfg.Handle = func(event any) {
			if _, ok := event.(leaderless.HintExpired); ok {
				rebuilding.Wait()
			}
		}
	}
	inBubble(t, blocking, func(t *testing.T, c *cluster) {
		c.stop("c")
		require.NoError(t, c.nodes["a"].Put(t.Context(), "hinted", nil, nil))
		time.Sleep(time.Second)
		rebuilding.Add(1)
		defer rebuilding.Done()
		require.NoError(t, c.nodes["a"].Rebuild(t.Context()))
	}, "a", "b", "c")
}
