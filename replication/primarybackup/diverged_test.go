package primarybackup

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
)

// commit writes some values at a primary, each after the acknowledgement of the one before.
func (w *world) commit(at coterie.NodeID, writes int) {
	w.t.Helper()
	for range writes {
		w.next++
		a, acked := w.apps[at], len(w.acked)
		a.do(func(time.Time, *Core) {
			a.operate(access{Kind: consistency.Write, Key: "k", Value: fmt.Sprint(w.next)}, func(string, error) {})
		})
		require.NoError(w.t, w.RunUntil(func() bool { return len(w.acked) > acked }, time.Second))
	}
}

// In Async, a deposed primary has compacted its log beyond the snapshot of its successor. It takes a snapshot, and is promoted
// before it gets any entry behind that snapshot. The world checks the window at each promotion.
func TestDivergedBackupKeepsTheWindow(t *testing.T) {
	for _, c := range []struct {
		name              string
		beyond, restarted bool
	}{
		{name: "compacted before the logs part"},
		{name: "compacted after the logs part", beyond: true},
		{name: "the successor has restarted, and knows of no commit", beyond: true, restarted: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 2, sim.Config{Seed: 1}, modeConfig(Async, 2))
			require.NoError(t, w.RunUntil(w.named, 5*time.Second))
			a, b := w.apps["a"], w.apps["b"]
			w.commit("a", 50)
			b.node.machine.Spacing = compaction.Spacing{Entries: 1 << 20, Bytes: 1 << 30}
			w.commit("a", 100)
			require.NoError(t, w.Run(time.Second))
			w.Partition([]coterie.NodeID{"a"})
			w.commit("a", 4)
			if c.beyond {
				a.do(func(_ time.Time, core *Core) { core.cfg.RetainBytes = 0; a.node.run.Demand() })
			}
			require.NoError(t, w.RunUntil(b.core.Leading, 5*time.Second))
			require.Greater(t, a.core.log.start, b.core.meta.Index+uint64(w.cfg.Window.Records))
			require.Equal(t, c.beyond, a.core.log.start > b.core.lead.floor)
			if c.restarted {
				w.Crash("b")
				w.Restart("b")
			}

			w.Heal()
			require.NoError(t, w.RunUntil(func() bool { return a.core.taken > 0 && a.core.incoming == nil }, 5*time.Second))
			w.Crash("b")
			require.NoError(t, w.RunUntil(func() bool { return w.failed > 1 && a.core.Leading() }, 10*time.Second))
			require.NoError(t, w.Run(time.Second))
			require.Len(t, w.lost, 4)
		})
	}
}
