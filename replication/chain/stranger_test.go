package chain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// twoChains returns two chains of the nodes a, b and c without a master. Each has a value of its own.
func twoChains(t *testing.T) (w, other *simWorld) {
	t.Helper()
	world, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	w, other = addSimWorld(t, world, "", 3, 0, nil), addSimWorld(t, world, "x/", 3, 0, nil)
	w.manual, other.manual = true, true
	require.NoError(t, w.Run(time.Second))
	w.commit("a", "ours")
	other.commit("a", "theirs")
	return w, other
}

// emptyLearner makes a node a learner with an empty disk, which the chain has accepted. No entry reaches it, so it lacks the
// identity of the chain. Its links to the chain stay cut until Heal.
func (w *simWorld) emptyLearner(v View) {
	w.t.Helper()
	id, left := v.Learners[0], View{Epoch: v.Epoch - 1, Chain: v.Chain}
	w.Crash(id)
	w.enter(left, v.Chain...)
	w.wipe(id)
	w.enter(left, id)
	for _, at := range append([]coterie.NodeID{id}, v.Chain...) {
		w.apps[at].do(func(now time.Time, c *Core) { require.NoError(w.t, c.Configure(now, v)) })
	}
	require.NoError(w.t, w.RunUntil(func() bool { return w.core(id).identity.checked }, time.Second))
	for _, at := range v.Chain {
		w.Cut(at, id)
	}
	require.NoError(w.t, w.Run(100*time.Millisecond))
	require.Zero(w.t, w.core(id).identity.directory.Group)
}

// misroute lets a node and a node of the other chain reach each other for some seconds, and corrects the addresses.
func (w *simWorld) misroute(ours, theirs coterie.NodeID) {
	w.t.Helper()
	w.Route(ours, theirs, "x/"+theirs)
	w.Route("x/"+theirs, ours, ours)
	w.apps[ours].do(func(_ time.Time, c *Core) { c.identity.gate.Renew() })
	require.NoError(w.t, w.Run(3*time.Second))
	w.Route(ours, theirs, theirs)
	w.Route("x/"+theirs, ours, "x/"+ours)
	w.Heal()
	require.NoError(w.t, w.Run(3*time.Second))
}

// The proof and the view of the learner are of a later epoch than the other chain has.
func TestEmptyLearnerAtAWrongAddressLeavesNoTrace(t *testing.T) {
	for _, v := range []View{viewOf(5, "bc", "a"), viewOf(5, "ac", "b"), viewOf(5, "ab", "c")} {
		for _, at := range v.Chain {
			w, other := twoChains(t)
			id := v.Learners[0]
			known := other.core(at).identity.gate.Known(id)
			w.emptyLearner(v)
			w.misroute(id, at)
			require.Equal(t, viewOf(1, "abc", ""), other.core(at).view)
			require.Equal(t, known, other.core(at).identity.gate.Known(id))
			require.Empty(t, other.findings(at).unfit)
			other.commit(id, "goes on")
			require.Zero(t, other.stats.outdated)
			require.Equal(t, "ours", w.apps[id].state["x"])
		}
	}
}

// The other chain has let a node of that name in, and has not met it yet. So it takes the stranger for that node.
func TestEmptyLearnerGivesNoViewToAChainThatAwaitsItsName(t *testing.T) {
	w, other := twoChains(t)
	w.emptyLearner(viewOf(5, "ac", "b"))
	w.Crash("x/b")
	other.enter(viewOf(2, "ac", ""), "a")
	other.enter(viewOf(3, "ac", "b"), "a")
	w.misroute("b", "a")
	require.EqualValues(t, 3, other.core("a").view.Epoch)
	other.commit("a", "goes on")
	require.Equal(t, "ours", w.apps["b"].state["x"])
}

// The tail of the other chain has the same name and epoch, and feeds a learner of the same name.
func TestEmptyLearnerTakesNoEntriesFromAChainThatRejectsIt(t *testing.T) {
	w, other := twoChains(t)
	v := viewOf(5, "ac", "b")
	other.enter(viewOf(4, "ac", ""), "a", "b")
	other.enter(v, "a", "b")
	w.Crash("x/a")
	w.Restart("x/a") // so the other chain has the later term
	w.emptyLearner(v)
	w.After(time.Second, func() { other.write("a", "streamed") })
	w.misroute("b", "c")
	require.Equal(t, w.core("a").identity.directory.Group, w.core("b").identity.directory.Group)
	w.commit("b", "goes on")
	other.commit("b", "goes on too")
}

// The other chain lacks the name, and so tells the node its view.
func TestEmptyNodeWithAMasterTakesNoViewFromAWrongAddress(t *testing.T) {
	w, other := twoChains(t)
	other.enter(viewOf(9, "ac", ""), "a")
	w.manual = false
	w.wipe("b")
	w.misroute("b", "a")
	require.NoError(t, w.RunUntil(w.even, time.Minute))
	require.Equal(t, "ours", w.apps["b"].state["x"])
}

// Without a master, only the peers tell an empty node that it was left out.
func TestEmptyNodeInAForeignViewNamesTheRemedy(t *testing.T) {
	w, other := twoChains(t)
	other.enter(viewOf(9, "ac", ""), "a")
	w.wipe("b")
	w.misroute("b", "a")
	w.enter(viewOf(2, "ac", ""), "a")
	w.commit("a", "goes on")
	w.apps["b"].do(func(now time.Time, c *Core) {
		err := c.Configure(now, viewOf(2, "ac", ""))
		require.ErrorIs(t, err, ErrView)
		require.ErrorContains(t, err, "start the node with an empty directory")
	})
	w.wipe("b")
	w.enter(viewOf(2, "ac", ""), "b")
	w.enter(viewOf(3, "ac", "b"), "a")
	w.commit("b", "back")
}

// A snapshot of one chain must not be continued by the entries of another chain.
func TestLearnerTakesTheIdentityWithASnapshot(t *testing.T) {
	w, _ := twoChains(t)
	w.every = 1
	for w.core("c").hist.base == 0 {
		w.commit("a", string(make([]byte, 1<<10+w.core("c").hist.last())))
	}
	w.emptyLearner(viewOf(5, "ac", "b"))
	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return w.core("b").hist.base > 0 }, 5*time.Second))
	require.Equal(t, w.core("a").identity.directory.Group, w.core("b").identity.directory.Group)
}
