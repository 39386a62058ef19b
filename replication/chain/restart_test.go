package chain

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim"
)

// TestPromotedNodeGoesOnWithoutTheFirst: the master was away when the second node of a chain settled. The first node is
// lost, and the second one restarts. The second one still knows that it has everything, and tells the master.
func TestPromotedNodeGoesOnWithoutTheFirst(t *testing.T) {
	w := newSimWorld(t, sim.Config{Seed: 1}, 1, 1)
	require.NoError(t, w.RunUntil(func() bool { return len(w.master.view.Chain) == 2 }, 10*time.Second))
	w.cut["a"], w.cut["b"] = true, true
	for _, id := range w.ids {
		require.NoError(t, w.configure(id, w.master.view.Epoch, w.master.view.Chain...))
	}
	first := w.write("a", "1")
	require.NoError(t, w.RunUntil(w.done(first), time.Second))
	require.False(t, w.master.active)

	w.Crash("a") // for good
	w.Crash("b")
	w.Restart("b")
	w.cut["b"] = false
	require.NoError(t, w.RunUntil(func() bool { return w.master.active }, 10*time.Second))
	_, err := decodeResult(w.master.Apply(coterie.Entry{Command: decree{kind: decreeRemove, id: "a"}.encode()}))
	require.NoError(t, err)
	second := w.write("b", "2")
	require.NoError(t, w.RunUntil(w.done(second), 10*time.Second))
	require.Equal(t, 2, len(w.apps["b"].times))
}

// TestActivationComesBeforeRemoval: only a master that knows of the activation can remove the old head.
func TestActivationComesBeforeRemoval(t *testing.T) {
	a := newAttendant("b", false)
	a.settled, a.dead["a"] = 3, true
	wishes := a.nextRequests(Decision{View: View{Epoch: 3, Chain: []coterie.NodeID{"a", "b"}}})
	require.Len(t, wishes, 2)
	require.Equal(t, decreeActivate, wishes[0].kind)
	require.Equal(t, decreeRemove, wishes[1].kind)
}

func TestNodeTellsTheViewOfItsJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots)}
		n := startAlone(t, cfg)
		next := n.View()
		next.Epoch = 7
		require.NoError(t, n.Configure(t.Context(), next))
		require.NoError(t, n.Close())

		n = startAlone(t, cfg)
		synctest.Wait()
		require.Equal(t, next, n.View())
		require.EqualValues(t, 7, n.Status().Term)
		require.NoError(t, n.Close())
	})
}

// TestTailSettlesAfterASnapshotReplacedItsHistory: what a node had on disk before a restart, and the chain never
// committed, does not count once a snapshot has replaced it.
func TestTailSettlesAfterASnapshotReplacedItsHistory(t *testing.T) {
	c, err := NewCore(Config{ID: "b", View: View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}})
	require.NoError(t, err)
	now := time.Unix(1, 0)
	c.Tick(now)
	c.hist.append(make([]Entry, 90)...)
	c.settlement.replayed, c.sent = 90, c.hist.bytes
	c.fetch = fetch{from: "a", name: "x", snapshot: Snapshot{Name: "y", Size: 1}, seq: 50, at: term{1, 1}}
	c.install()
	require.NoError(t, c.check())
	require.EqualValues(t, 50, c.settlement.replayed)
}

// TestOnlySnapshotsOfBeforeTheStartAreOrphans: a snapshot that comes while the node still looks for orphans is none.
func TestOnlySnapshotsOfBeforeTheStartAreOrphans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := new(host.MemorySnapshots)
		save := func(name string) {
			w, err := files.Create(name)
			require.NoError(t, err)
			require.NoError(t, w.Close())
		}
		cfg := Config{Journal: new(host.MemoryJournal), Snapshots: files}
		n := startAlone(t, cfg)
		synctest.Wait()
		require.NoError(t, n.Close())
		save("before")
		n = startAlone(t, cfg)
		save("fetched")
		synctest.Wait()
		require.Equal(t, []string{"fetched"}, SnapshotsIn(t, files))
		require.NoError(t, n.Close())
	})
}
