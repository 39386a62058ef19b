package gossip_test

import (
	"context"
	"encoding"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim"
)

// group runs nodes in one process, on virtual time.
type group struct {
	t        *testing.T
	network  *transport.Network
	joined   map[id]coterie.Transport
	journals map[id]*host.MemoryJournal
}

func newGroup(t *testing.T) *group {
	return &group{t, transport.NewNetwork(transport.NetworkConfig{}), map[id]coterie.Transport{}, map[id]*host.MemoryJournal{}}
}

func (g *group) start(n id, state gossip.Replicated, peers ...id) *gossip.Node {
	g.t.Helper()
	if g.joined[n] == nil {
		g.joined[n] = g.network.Join(n)
		g.journals[n] = &host.MemoryJournal{}
	}
	node, err := gossip.Start(gossip.Config{ID: n, Peers: peers, State: state, Transport: g.joined[n], Journal: g.journals[n], CompactBytes: 500})
	require.NoError(g.t, err)
	return node
}

func update(t *testing.T, n *gossip.Node, f func() (encoding.BinaryMarshaler, error)) {
	t.Helper()
	require.NoError(t, n.Update(t.Context(), f))
}

// A change that returns an error, or an element that cannot be encoded, leaves nothing behind, at once and forever.
func TestRejectedChangeLeavesNoTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type note struct{ Text string }
		g := newGroup(t)
		var set, other crdt.ORSet[note]
		a, b := g.start("a", gossip.State(&set), "b"), g.start("b", gossip.State(&other), "a")
		for i := range 40 { // more than one compaction
			update(t, a, func() (encoding.BinaryMarshaler, error) { return set.Add("a", note{fmt.Sprint(i)}), nil })
		}
		no := errors.New("no")
		require.ErrorIs(t, a.Update(t.Context(), func() (encoding.BinaryMarshaler, error) {
			set.Remove(note{"3"})
			return set.Add("a", note{"refused"}), no
		}), no)
		require.ErrorContains(t, a.Update(t.Context(), func() (encoding.BinaryMarshaler, error) {
			return set.Add("a", note{"caf\xe9"}), nil
		}), "Text")
		update(t, a, func() (encoding.BinaryMarshaler, error) { return set.Add("a", note{"last"}), nil })
		time.Sleep(5 * time.Second)
		for _, x := range []struct {
			node *gossip.Node
			set  *crdt.ORSet[note]
		}{{a, &set}, {b, &other}} {
			require.NoError(t, x.node.View(t.Context(), func() {
				require.Equal(t, 41, x.set.Len())
				require.True(t, x.set.Contains(note{"3"}))
				require.False(t, x.set.Contains(note{"refused"}))
			}))
			require.NoError(t, x.node.Close())
		}
	})
}

// A node whose journal came from a backup has done more than it knows. It stops, and says why.
func TestOutdatedJournalStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		var x, y crdt.PNCounter
		a, b := g.start("a", gossip.State(&x), "b"), g.start("b", gossip.State(&y), "a")
		count := func() (encoding.BinaryMarshaler, error) { return x.Inc("a", 1), nil }
		update(t, a, count)
		time.Sleep(time.Second)
		require.NoError(t, a.Close())
		backup := &host.MemoryJournal{}
		require.NoError(t, g.journals["a"].Replay(func(r []byte) error { return backup.Append(r) }))
		x = crdt.PNCounter{}
		a = g.start("a", gossip.State(&x), "b")
		update(t, a, count)
		time.Sleep(time.Second)
		require.NoError(t, a.Close())

		g.journals["a"], x = backup, crdt.PNCounter{}
		a = g.start("a", gossip.State(&x), "b")
		select {
		case <-a.Done():
		case <-time.After(time.Minute):
			t.Fatal("it goes on")
		}
		require.ErrorIs(t, a.Err(), gossip.ErrOutdated)
		require.ErrorIs(t, a.Update(context.Background(), count), coterie.ErrClosed)
		require.NoError(t, a.Close())
		require.NoError(t, b.View(t.Context(), func() { require.EqualValues(t, 2, y.Value()) }))
		require.NoError(t, b.Close())

		x = crdt.PNCounter{}
		a = g.start("a", gossip.State(&x), "b") // a supervisor starts it again, and no peer is up
		synctest.Wait()
		require.ErrorIs(t, a.Err(), gossip.ErrOutdated)
		require.NoError(t, a.Close())
	})
}

// A node begins with the state of its evicted predecessor, and restarts with an empty value.
func TestFirstStateIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		var x, again text.Text
		_, err := x.Insert("evicted", 0, "hello")
		require.NoError(t, err)
		a := g.start("a", &x)
		update(t, a, func() (encoding.BinaryMarshaler, error) { return x.Insert("a", 5, "!") })
		synctest.Wait()
		require.NoError(t, a.Close())
		require.NoError(t, g.start("a", &again).Close())
		require.Equal(t, "hello!", again.String())
	})
}

// The names of a rejected insertion are used again. Undo must not delete the characters that have them now.
func TestRejectedEditLeavesNoUndoStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var x text.Text
		h := text.NewHistory(&x, "a")
		a := newGroup(t).start("a", &x)
		update(t, a, func() (encoding.BinaryMarshaler, error) { return x.Insert("a", 0, "hello") })
		no := errors.New("no")
		require.ErrorIs(t, a.Update(t.Context(), func() (encoding.BinaryMarshaler, error) {
			d, err := h.Insert(5, "???")
			return d, errors.Join(err, no)
		}), no)
		update(t, a, func() (encoding.BinaryMarshaler, error) { return x.Insert("a", 5, " world") })
		require.NoError(t, a.Close())
		_, ok, err := h.Undo()
		require.NoError(t, err)
		require.False(t, ok)
		require.Equal(t, "hello world", x.String())
	})
}

// A text of 1.5 MB compressed takes 100 s on this link, and arrives within a few times that.
func TestLargeStateCrossesASlowLink(t *testing.T) {
	testsize.Long(t)
	for _, queue := range []time.Duration{time.Second, time.Minute, time.Hour} {
		e := newEditors(t, sim.Link{Bandwidth: 16 << 10, MaxWait: queue})
		require.NoError(t, e.world.Run(10*time.Second))
		e.world.Crash("b")
		e.world.Crash("c")
		e.edit("a", func(x *text.Text) (text.Delta, error) { return x.Insert("a", 0, newText(e.world)) })
		require.NoError(t, e.world.Run(time.Minute))
		e.world.Restart("b")
		require.NoError(t, e.world.RunUntil(func() bool { return e.texts["b"].Len() > 0 }, 6*time.Minute), queue)
		require.Less(t, e.world.Core("a").(*gossip.Core).Metrics().Diffs, uint64(5), "the state is not encoded for each digest")
	}
}

// The receiver restarts when it has some of the parts. The transfer begins again long before the sender gives it up.
func TestTransferSurvivesARestartOfItsReceiver(t *testing.T) {
	testsize.Long(t)
	e := newEditors(t, sim.Link{Bandwidth: 1 << 20, MaxWait: time.Minute})
	require.NoError(t, e.world.Run(10*time.Second))
	e.world.Crash("c")
	e.edit("a", func(x *text.Text) (text.Delta, error) { return x.Insert("a", 0, newText(e.world)) })
	require.NoError(t, e.world.Run(time.Second))
	require.Zero(t, e.texts["b"].Len())
	e.world.Crash("b")
	e.world.Restart("b")
	require.NoError(t, e.world.RunUntil(func() bool { return e.texts["b"].Len() > 0 }, 15*time.Second))
}

// A third node joins two that run, and gets a state that no single message could carry.
func TestLargeStateReachesANewNode(t *testing.T) {
	testsize.Long(t)
	w, err := sim.New(sim.Config{Seed: 5, Link: sim.Link{Loss: 0.2}})
	require.NoError(t, err)
	texts := map[id]*text.Text{}
	largest := 0
	add := func(n id, peers ...id) {
		require.NoError(t, w.Add(n, sim.Node{
			New: func(incarnation uint64) (coterie.Core, sim.App) {
				texts[n] = &text.Text{}
				core, err := gossip.NewCore(gossip.Config{ID: n, Peers: peers, State: texts[n], Seed: incarnation<<8 + uint64(n[0])})
				require.NoError(t, err)
				return core, nil
			},
			Check: func(_ id, payload []byte) error { largest = max(largest, len(payload)); return nil },
		}))
	}
	add("a", "b")
	add("b", "a")
	rng := newText(w)
	require.NoError(t, w.Do("a", func(now time.Time, core coterie.Core) {
		d, err := texts["a"].Insert("a", 0, rng)
		require.NoError(t, err)
		require.NoError(t, core.(*gossip.Core).Update(now, encode(t, d)))
	}))
	same := func(n id) func() bool { return func() bool { return texts[n].Len() == len(rng) } }
	require.NoError(t, w.RunUntil(same("b"), time.Minute))
	for _, n := range ids[:2] {
		require.NoError(t, w.Do(n, func(now time.Time, core coterie.Core) { require.NoError(t, core.(*gossip.Core).Join(now, "c")) }))
	}
	add("c", "a", "b")
	require.NoError(t, w.RunUntil(same("c"), time.Minute))
	require.Equal(t, texts["a"].String(), texts["c"].String())
	require.Less(t, largest, 300<<10)
	w.Crash("a") // it must know c after a restart, too
	w.Restart("a")
	require.NoError(t, w.RunUntil(func() bool {
		m := w.Core("a").(*gossip.Core).Metrics()
		return m.Agreed == 2 && m.Disagreeing == 0
	}, time.Minute))
}

// newText returns a text of 3 MB that does not compress well.
func newText(w *sim.World) string {
	var b strings.Builder
	for b.Len() < 3<<20 {
		fmt.Fprintf(&b, "%x", w.Rand().Uint64())
	}
	return b.String()
}

// Changes that wait for their predecessors survive a compaction of the journal.
func TestCompactionKeepsWhatWaits(t *testing.T) {
	now := time.Unix(1, 0)
	var a, b text.Text
	first, err := a.Insert("a", 0, "one ")
	require.NoError(t, err)
	second, err := a.Insert("a", 4, "two")
	require.NoError(t, err)
	newCore := func(state gossip.Replicated) *gossip.Core {
		c, err := gossip.NewCore(gossip.Config{ID: "b", Peers: []id{"a"}, State: state, Seed: 1, CompactBytes: 200})
		require.NoError(t, err)
		return c
	}
	c := newCore(&b)
	require.NoError(t, c.Replay(append([]byte{1}, encode(t, second)...)))
	c.Tick(now)
	require.Equal(t, 1, b.Pending())
	var journal [][]byte
	for keep := 0; keep == 0; {
		d, err := b.Insert("b", 0, "x")
		require.NoError(t, err)
		require.NoError(t, c.Update(now, encode(t, d)))
		ready := c.Ready()
		journal = append(journal, ready.Save...)
		if keep = ready.Keep; keep > 0 {
			journal = journal[len(journal)-keep:]
		}
	}
	var again text.Text
	c = newCore(&again)
	for _, r := range journal {
		require.NoError(t, c.Replay(r))
	}
	require.Equal(t, 1, again.Pending())
	require.NoError(t, again.Merge(first))
	require.Contains(t, again.String(), "one two")
}

// A peer that is away costs no state for each change, however many deltas were dropped, and gets the difference when it is
// back.
func TestAbsentPeerCostsNoStates(t *testing.T) {
	c := newCluster(t, 9, nil, sim.Link{})
	for _, n := range ids {
		require.NoError(t, c.world.SetDisk(n, sim.Disk{}))
	}
	require.NoError(t, c.world.Run(3*time.Second))
	c.world.Crash("c")
	for i := range 200 { // LogBytes is 500
		c.update("a", func(s *crdt.RWSet[string]) crdt.RWSet[string] { return s.Add("a", fmt.Sprint("element ", i)) })
		require.NoError(t, c.world.Run(20*time.Millisecond))
	}
	require.LessOrEqual(t, c.world.Core("a").(*gossip.Core).Metrics().StatesSent, uint64(2))
	c.world.Restart("c")
	require.NoError(t, c.world.RunUntil(func() bool {
		return c.converged(ids...)() && c.world.Core("a").(*gossip.Core).Metrics().Unacked == 0
	}, 10*time.Second))
}

// A node is evicted while another one, which has not heard of it, still listens to the evicted one. What was revoked before
// must not come back by that way.
func TestNothingIsCollectedBeforeAnEvictionIsKnown(t *testing.T) {
	c := newCluster(t, 11, nil, sim.Link{})
	for _, n := range ids {
		require.NoError(t, c.world.SetDisk(n, sim.Disk{}))
	}
	c.update("a", func(s *crdt.RWSet[string]) crdt.RWSet[string] { return s.Add("a", "mallory") })
	require.NoError(t, c.world.Run(5*time.Second))
	c.world.Partition([]id{"a", "b"}, []id{"c"})
	c.update("a", func(s *crdt.RWSet[string]) crdt.RWSet[string] { return s.Remove("a", "mallory") })
	require.NoError(t, c.world.Run(5*time.Second))
	c.update("c", func(s *crdt.RWSet[string]) crdt.RWSet[string] { return s.Add("c", "mallory") })
	c.world.Partition([]id{"a"}, []id{"b", "c"})
	require.NoError(t, c.world.Do("a", func(now time.Time, core coterie.Core) { core.(*gossip.Core).Evict(now, "c") }))
	require.NoError(t, c.world.Run(5*time.Second))
	require.NotZero(t, kept(t, c.sets["a"]), "b may still listen to c")
	c.world.HealAll()
	gone := func() bool { return kept(t, c.sets["a"]) == 0 && kept(t, c.sets["b"]) == 0 }
	require.NoError(t, c.world.RunUntil(gone, time.Minute))
	require.False(t, c.sets["a"].Contains("mallory"))
	require.False(t, c.sets["b"].Contains("mallory"))
}

// Garbage collection does not wait until each pair of nodes has compared its digests.
func TestLargeGroupCollectsWithinSeconds(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		var names []id
		for i := range 12 {
			names = append(names, id(fmt.Sprint("n", i)))
		}
		var node *gossip.Node
		var doc *text.Text
		for i, name := range names {
			doc = new(text.Text)
			node = g.start(gossip.Config{ID: name, Peers: slices.Concat(names[:i], names[i+1:]), State: doc, Journal: new(host.MemoryJournal)})
		}
		time.Sleep(20 * time.Second)
		update(t, node, func() (encoding.BinaryMarshaler, error) { return doc.Insert(node.Writer(), 0, "abc") })
		update(t, node, func() (encoding.BinaryMarshaler, error) { return doc.Delete(node.Writer(), 0, 3) })
		time.Sleep(5 * time.Second)
		m, err := node.Metrics(t.Context())
		require.NoError(t, err)
		require.Positive(t, m.Collected)
	})
}
