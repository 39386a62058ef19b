package gossip_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim"
)

// editors are the nodes a, b and c with one text. No node may stop.
type editors struct {
	t     *testing.T
	world *sim.World
	texts map[id]*text.Text
}

func newEditors(t *testing.T, link sim.Link) *editors {
	t.Helper()
	w, err := sim.New(sim.Config{Seed: 1, Link: link})
	require.NoError(t, err)
	e := &editors{t, w, map[id]*text.Text{}}
	for n, peers := range [][]id{{"b", "c"}, {"a", "c"}, {"a", "b"}} {
		n := ids[n]
		require.NoError(t, w.Add(n, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			e.texts[n] = &text.Text{}
			core, err := gossip.NewCore(gossip.Config{ID: n, Peers: peers, State: e.texts[n], Seed: incarnation<<8 + uint64(n[0])})
			require.NoError(t, err)
			return core, sim.EventFunc(func(_ time.Time, event any) { require.IsType(t, gossip.Merged{}, event, "at %s", n) })
		}}))
	}
	return e
}

func (e *editors) edit(n id, f func(x *text.Text) (text.Delta, error)) {
	e.t.Helper()
	require.NoError(e.t, e.world.Do(n, func(now time.Time, core coterie.Core) {
		d, err := f(e.texts[n])
		require.NoError(e.t, err)
		require.NoError(e.t, core.(*gossip.Core).Update(now, encode(e.t, d)))
	}))
}

// settle runs long enough for a collection, and requires the text of all nodes.
func (e *editors) settle(want string) {
	e.t.Helper()
	require.NoError(e.t, e.world.Run(20*time.Second))
	for _, n := range ids {
		require.Equal(e.t, want, e.texts[n].String(), n)
	}
}

// restoreBehind returns c from a backup with "hello???", after the others have collected "???".
func (e *editors) restoreBehind() {
	e.t.Helper()
	e.edit("a", func(x *text.Text) (text.Delta, error) { return x.Insert("a", 0, "hello???") })
	e.settle("hello???")
	backup := e.world.CopyDisk("c")
	e.edit("a", func(x *text.Text) (text.Delta, error) { return x.Delete("a", 5, 3) })
	e.settle("hello")
	require.EqualValues(e.t, 3, e.world.Core("a").(*gossip.Core).Metrics().Collected)
	e.world.Crash("c")
	e.world.RestoreDisk("c", backup)
	e.world.Restart("c")
}

func typeAtTheEnd(x *text.Text) (text.Delta, error) { return x.Insert("c", x.Len(), "!") }

func TestOldCopyStopsNoHealthyNode(t *testing.T) {
	e := newEditors(t, sim.Link{})
	e.restoreBehind()
	e.edit("c", typeAtTheEnd)
	e.settle("hello!")
	for _, n := range ids {
		e.world.Crash(n)
		e.world.Restart(n)
		require.Equal(t, "hello!", e.texts[n].String(), "the journal of %s", n)
	}
}

// After a restart b has the collected characters again, and accepts a change that a must reject. Then its author is gone.
func TestChangeOfAnOldCopyPassesThroughAHealthyNode(t *testing.T) {
	e := newEditors(t, sim.Link{})
	e.restoreBehind()
	e.world.Partition([]id{"a"}, []id{"b", "c"})
	e.world.Crash("b")
	e.world.Restart("b")
	e.edit("c", typeAtTheEnd)
	require.NoError(t, e.world.RunUntil(func() bool { return e.texts["b"].String() == "hello!" }, time.Minute))
	e.world.Crash("c")
	e.world.Partition([]id{"a", "b"}, []id{"c"})
	require.NoError(t, e.world.RunUntil(func() bool { return e.texts["a"].String() == "hello!" }, time.Minute))
	require.False(t, e.world.Up("c"))
}

// An undo keeps the names of characters only if the node knows that its state is from no old copy.
func TestUndoBeforeTheFirstContactInsertsCopies(t *testing.T) {
	e := newEditors(t, sim.Link{})
	keepsNames := func() (keeps bool) {
		e.edit("c", func(x *text.Text) (text.Delta, error) {
			name, h := x.CharAt(0), text.NewHistory(x, "c")
			deletion, err := h.Delete(0, 1)
			require.NoError(t, err)
			restoration, _, err := h.Undo()
			keeps = x.CharAt(0) == name
			return deletion.Join(restoration), err
		})
		e.settle("hello")
		return keeps
	}
	e.restoreBehind()
	require.False(t, keepsNames())
	require.True(t, keepsNames())

	x := e.texts["a"].Clone() // a new node may have its state from an old copy too
	newCore(t, "d", "a", x)
	name, h := x.CharAt(0), text.NewHistory(x, "d")
	_, err := h.Delete(0, 1)
	require.NoError(t, err)
	_, _, err = h.Undo()
	require.NoError(t, err)
	require.NotEqual(t, name, x.CharAt(0))
}

// People take seconds to undo. The deleted characters have been collected by then.
func TestUndoOfOverlappingDeletionsAfterACollection(t *testing.T) {
	e := newEditors(t, sim.Link{})
	e.edit("a", func(x *text.Text) (text.Delta, error) { return x.Insert("a", 0, "abcdef") })
	e.settle("abcdef")
	anchor := e.texts["c"].Anchor(3, false)
	ha, hb := text.NewHistory(e.texts["a"], "a"), text.NewHistory(e.texts["b"], "b")
	e.edit("a", func(*text.Text) (text.Delta, error) { return ha.Delete(1, 3) })
	e.edit("b", func(*text.Text) (text.Delta, error) { return hb.Delete(2, 3) })
	e.settle("af")
	undo := func(h *text.History) func(*text.Text) (text.Delta, error) {
		return func(*text.Text) (text.Delta, error) {
			d, _, err := h.Undo()
			return d, err
		}
	}
	e.edit("a", undo(ha))
	e.settle("abcdf")
	e.edit("b", undo(hb))
	e.settle("abcdef")
	pos, err := e.texts["c"].Position(anchor)
	require.NoError(t, err)
	require.Equal(t, 3, pos)
}

// A node without peers has collected alone. The error tells the operator what to do.
func TestNodesThatCollectedApartAreReported(t *testing.T) {
	var atA, atB text.Text
	d, err := atA.Insert("a", 0, "ab")
	require.NoError(t, errors.Join(err, atB.Merge(d)))
	now := time.Unix(1, 0)
	cores := map[id]*gossip.Core{}
	for n, x := range map[id]*text.Text{"a": &atA, "b": &atB} {
		_, err := x.Delete(n, int(n[0]-'a'), 1)
		require.NoError(t, err)
		cores[n], err = gossip.NewCore(gossip.Config{ID: n, State: x, Seed: 1})
		require.NoError(t, err)
		cores[n].Tick(now)
		cores[n].Tick(now.Add(time.Second))
		require.NoError(t, cores[n].Join(now, map[id]id{"a": "b", "b": "a"}[n]))
	}
	cores["a"].Tick(now.Add(2 * time.Second))
	var rejections error
	for _, from := range []id{"a", "b"} {
		for _, m := range cores[from].Ready().Send {
			rejections = errors.Join(rejections, cores[m.To].Step(now, from, m.Payload))
		}
	}
	require.ErrorIs(t, rejections, text.ErrBehind)
	require.ErrorContains(t, rejections, "evict one")
}

// A delta wakes a waiting delta that depends on a collected character. The first is merged, and must be saved.
func TestMergedPartOfAMessageIsSaved(t *testing.T) {
	var atA, atB, old text.Text
	must := func(d text.Delta, err error) text.Delta {
		require.NoError(t, err)
		return d
	}
	require.NoError(t, old.Merge(must(atA.Insert("a", 0, "ab"))))
	must(atA.Delete("a", 1, 1))
	require.Equal(t, 1, atA.Stable(atA.Version(), atA.Version()))
	first := must(old.Insert("b", 0, "<"))
	require.NoError(t, atA.Merge(must(old.Insert("b", 3, ">"))))

	now := time.Unix(1, 0)
	a, b := newCore(t, "a", "b", &atA), newCore(t, "b", "a", &atB)
	require.NoError(t, b.Update(now, encode(t, first)))
	require.NoError(t, a.Step(now, "b", b.Ready().Send[0].Payload))
	ready := a.Ready()
	require.Equal(t, []any{gossip.Merged{From: "b"}}, ready.Events)
	var again text.Text
	a = newCore(t, "a", "b", &again)
	for _, record := range ready.Save {
		require.NoError(t, a.Replay(record))
	}
	require.Equal(t, "<a", again.String())
}

func newCore(t *testing.T, n, peer id, state gossip.Replicated) *gossip.Core {
	t.Helper()
	c, err := gossip.NewCore(gossip.Config{ID: n, Peers: []id{peer}, State: state, Seed: 1})
	require.NoError(t, err)
	return c
}

// A journal deletes whole segments, so changes without their predecessors can precede the record of the whole state.
func TestJournalBeginsWithLeftovers(t *testing.T) {
	const recordDelta, recordState = 1, 2
	var x text.Text
	_, err := x.Insert("a", 0, "truncated")
	require.NoError(t, err)
	var leftovers [][]byte
	for range text.MaxPending + 1 {
		d, err := x.Insert("a", x.Len(), "x")
		require.NoError(t, err)
		leftovers = append(leftovers, append([]byte{recordDelta}, encode(t, d)...))
	}
	start := func(records ...[]byte) (got *text.Text, err error) {
		got = &text.Text{}
		synctest.Test(t, func(t *testing.T) {
			journal := &host.MemoryJournal{}
			require.NoError(t, journal.Append(records...))
			var node *gossip.Node
			cfg := gossip.Config{ID: "a", State: got, Transport: newGroup(t).network.Join("a"), Journal: journal}
			if node, err = gossip.Start(cfg); err == nil {
				require.NoError(t, node.Close())
			}
		})
		return got, err
	}
	got, err := start(append(leftovers, append([]byte{recordState}, encode(t, &x)...))...)
	require.NoError(t, err)
	require.Equal(t, x.String(), got.String())

	_, err = start(leftovers...)
	require.ErrorIs(t, err, text.ErrTooLarge, "no state follows")
	_, err = start([]byte{recordDelta, 1})
	require.ErrorContains(t, err, "replay", "a malformed record is not a leftover")

	c := newCore(t, "a", "b", &text.Text{})
	for _, record := range leftovers {
		require.NoError(t, c.Replay(record))
	}
	c.Tick(time.Unix(1, 0))
	require.ErrorIs(t, c.Update(time.Unix(1, 0), nil), text.ErrTooLarge)
}
