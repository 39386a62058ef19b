package fleet

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
)

func TestAGetFallsBackToMemoryAndThenToItsOwnLoad(t *testing.T) {
	const after, stale = lease / 5, 30 * lease
	for name, c := range map[string]struct {
		home coterie.NodeID
		cut  []coterie.NodeID // from the master; nil cuts the link between the nodes
	}{
		"no master, own key": {"b", everyone}, "no master, a copy": {"a", everyone}, "no home": {"a", nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var db table
				r := newRig(t, Config[string]{Load: db.load, FallbackAfter: after, Stale: stale, HotAfter: 1}, "a", "b")
				keys := keysAt(c.home, 2, "a", "b")
				require.NoError(t, r.nodes["b"].Prefetch(t.Context(), keys[0]))
				db.rows.Store(keys[0], "1")
				for _, id := range c.cut {
					r.cutOff.Store(id, true)
				}
				if c.cut == nil {
					r.network.Cut("a", "b")
				}
				time.Sleep(stale - 3*lease)
				began := time.Now()
				for range 100 {
					r.expect(keys[0], "0", "b")
					r.expect(keys[1], "0", "b")
				}
				require.Less(t, time.Since(began), 2*after, "only the first Get waits")
				require.EqualValues(t, 1+100, db.loads.Load())
				time.Sleep(4 * lease)
				r.expect(keys[0], "1", "b")

				r.cutOff.Clear()
				r.network.Heal("a", "b")
				require.NoError(t, r.nodes["b"].Delete(t.Context(), keys[0]))
				loads := db.loads.Load()
				r.expect(keys[0], "1", "b", "b", "a")
				require.Equal(t, loads+1, db.loads.Load())
			})
		})
	}
}

func TestANodeThatNeverMetTheMasterFallsBackUntilItJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db table
		r := newRig(t, Config[string]{Load: db.load, FallbackAfter: lease / 5}, "a")
		r.cutOff.Store(coterie.NodeID("b"), true)
		b := r.start("b")
		r.expect("k", "0", "b", "b")
		require.EqualValues(t, 2, db.loads.Load())
		r.cutOff.Clear()
		require.NoError(t, b.Clear(t.Context()))
		r.expect("k", "0", "b", "b")
		require.EqualValues(t, 3, db.loads.Load())
	})
}

func TestASlowLoadCausesNoFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db table
		r := newRig(t, Config[string]{FallbackAfter: lease / 5, Load: func(ctx context.Context, key string) (string, error) {
			value, _ := db.load(ctx, key)
			return value, backoff.Sleep(ctx, 10*lease)
		}}, "a", "b")
		r.expect(keysAt("a", 1, "a", "b")[0], "0", "b")
		require.EqualValues(t, 1, db.loads.Load())
	})
}
