package leaderless

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
)

// keyOf returns a key whose order of preference begins with these nodes. There must be one: of many nodes there are more
// orders than partitions.
func (c *world) keyOf(order ...coterie.NodeID) string {
	for i := 0; ; i++ {
		key, place := fmt.Sprint("k", i), 0
		for id := range c.core(c.all[0]).read.Order(hashring.Hash(key)) {
			if place < len(order) && id != order[place] {
				break
			}
			if place++; place >= len(order) {
				return key
			}
		}
	}
}

// A write that a stand-in took, whose response was lost, is not told to have failed for certain, though each replica
// has rejected it.
func TestOutcomeOfAWriteAtAStandInIsUnknown(t *testing.T) {
	w := quiet(t, 3, func(c *Config) { c.N, c.R, c.W, c.Sloppy = 1, 1, 1, true })
	key := w.keyOf("a", "b", "c")
	w.core("a").meta.stale = true
	w.Cut("b", "c")
	w.do("c", func(now time.Time, core *Core) { core.peer("b").heardAt = now.Add(time.Second) })
	err := w.try("c", key, "v", Got{})
	require.ErrorIs(t, err, coterie.ErrNoQuorum)
	require.NotNil(t, w.core("b").items[key])
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
}

// A write that a replica took before it was one no more is not told to have failed, and is not made again.
func TestOutcomeOfAWriteAtAReplicaThatIsNoneAnyMore(t *testing.T) {
	for _, n := range []int{1, 2} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			w := quiet(t, 4, func(c *Config) { c.N, c.R, c.W = n, 1, 1 })
			key := w.keyOf("a", "b", "c")
			w.Cut("a", "d")
			w.do("d", func(now time.Time, core *Core) { core.peer("a").heardAt = now.Add(time.Second) })
			var result error
			done := false
			w.put("d", key, "v", nil, nil, func(err error) { result, done = err, true })
			require.NoError(t, w.RunUntil(func() bool { return w.core("a").items[key] != nil }, time.Second))
			require.NoError(t, w.Run(20*time.Millisecond)) // the response is lost
			w.do("a", func(now time.Time, core *Core) {
				require.NoError(t, core.SetPlacement(now, Placement{Ring: ring(t, "b", "c", "d")}))
			})
			w.Join("a", "d")
			require.NoError(t, w.RunUntil(func() bool { return done }, 10*time.Second))
			require.True(t, result == nil || errors.Is(result, coterie.ErrUnknownOutcome), result)
			for _, id := range w.all {
				require.Less(t, w.core(id).metrics.Writes, uint64(2))
				if it := w.core(id).items[key]; it != nil {
					require.Equal(t, 1, it.set.len(), it.set)
				}
			}
		})
	}
}
