package chain

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

// commit writes a value at a node, and waits for the acknowledgement.
func (w *simWorld) commit(at coterie.NodeID, value string) {
	w.t.Helper()
	require.NoError(w.t, w.RunUntil(w.done(w.write(at, value)), 10*time.Second))
	require.Equal(w.t, value, w.apps[at].state["x"])
}

// enter gives nodes a view, and lets them work in it.
func (w *simWorld) enter(v View, ids ...coterie.NodeID) {
	w.t.Helper()
	for _, id := range ids {
		w.apps[id].do(func(now time.Time, c *Core) { require.NoError(w.t, c.Configure(now, v)) })
	}
	require.NoError(w.t, w.Run(time.Second))
}

func (w *simWorld) wipe(id coterie.NodeID) {
	w.Crash(id)
	w.Wipe(id)
	w.Restart(id)
}

func (w *simWorld) findings(id coterie.NodeID) (f findings) {
	w.apps[id].do(func(now time.Time, c *Core) { f = c.findings(now) })
	return f
}

func viewOf(epoch uint64, chain, learners string) View {
	v := View{Epoch: epoch}
	for _, id := range chain {
		v.Chain = append(v.Chain, coterie.NodeID(id))
	}
	for _, id := range learners {
		v.Learners = append(v.Learners, coterie.NodeID(id))
	}
	return v
}

// absent returns a chain whose first view has the learner z, which never starts.
func absent(t *testing.T, chain, learners string) *simWorld {
	world, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	w := addSimWorld(t, world, "", len(chain), len(learners), func(c *Config) { c.View = viewOf(1, chain, learners+"z") })
	w.manual = true
	require.NoError(t, w.Run(time.Second))
	return w
}

func TestWipeIsNoticedBesideALearnerThatNeverStarts(t *testing.T) {
	w := absent(t, "ab", "")
	w.commit("a", "acknowledged")
	require.True(t, w.named())
	w.Crash("b")
	w.wipe("a")
	w.Restart("b")
	require.NoError(t, w.Run(time.Second))
	require.True(t, w.core("a").identity.outdated)
	w.enter(viewOf(2, "b", "z"), "b")
	require.NoError(t, w.RunUntil(w.done(w.read("b")), 5*time.Second))
	require.Equal(t, "acknowledged", w.apps["b"].state["x"])
	require.NoError(t, w.judge())
}

// The learner is away when the wiped head starts. With a new identity, the head would ignore the late verdict.
func TestWipedHeadWithoutSuccessorYieldsToItsLearner(t *testing.T) {
	w := absent(t, "a", "b")
	w.commit("a", "acknowledged")
	w.Crash("b")
	w.wipe("a")
	require.NoError(t, w.Run(time.Second))
	w.Restart("b")
	require.NoError(t, w.Run(time.Second))
	require.True(t, w.core("a").identity.outdated)
}

// A node of release 7 announces such a directory until it has met all members.
func TestHeadGeneratesNoIdentityBesideADirectoryWithoutOne(t *testing.T) {
	c, err := NewCore(Config{ID: "a", View: viewOf(1, "a", "b")})
	require.NoError(t, err)
	learner := greeting.NewGate(greeting.Config{ID: "b", Peers: []coterie.NodeID{"a"}})
	meet := func(directory greeting.Directory) {
		learner.Say(directory, false)
		var out coterie.Outbox
		for range 20 {
			c.Tick(testEpoch)
			for _, e := range c.Ready().Send {
				if e.To == "a" {
					require.NoError(t, c.Step(testEpoch, "a", e.Payload))
				} else if greeting.Is(e.Payload) {
					_, err := learner.Step("a", e.Payload, 0, &out)
					require.NoError(t, err)
				}
			}
			learner.SendHandshakes(testEpoch, &out)
			for _, e := range out.Take().Send {
				require.NoError(t, c.Step(testEpoch, "b", e.Payload))
			}
		}
	}
	source := rand.NewPCG(1, 2)
	directory := greeting.Passing(source)
	meet(directory)
	require.Zero(t, c.identity.directory.Group)
	directory.Start(source)
	meet(directory)
	require.NotZero(t, c.identity.directory.Group)
}

func TestFormatOfTheGateIsPinned(t *testing.T) {
	c := begun(t, "a", viewOf(1, "ab", ""))
	c.identity.directory = greeting.Directory{Group: 1, Disk: 2, Starts: 3, Incarnations: []greeting.ID{4, 5}}
	known := greeting.Directory{Group: 1, Disk: 6, Starts: 1, Incarnations: []greeting.ID{7}}
	r := wire.NewReader(append(known.Append(wire.AppendString([]byte{1}, "b")), 8, 9))
	c.identity.memory = greeting.ReadMemory(&r)
	c.saveDirectory()
	line := fmt.Sprintf("Folder %x\n", c.Ready().Save[0])
	testkit.EqualGolden(t, "gate-3.golden", []byte(line))
	requireReadable(t, line)
}

// One array is the head's record, its message, the next record and the next message.
func TestUpdateIsNotCopied(t *testing.T) {
	w := quiet(t, 3)
	require.NoError(t, w.Run(time.Second))
	a, b, c := w.core("a"), w.core("b"), w.core("c")
	a.batch.add(Entry{Origin: "a", Boot: 1, ID: 1, Command: []byte("x=1")})
	a.appendBatch()
	ready := a.Ready()
	sent := ready.Send[0].Payload
	require.Same(t, &sent[greeting.EnvelopeBytes], &ready.Save[0][0])
	require.NoError(t, b.Step(b.now, "a", sent))
	ready = b.Ready()
	require.Same(t, &sent[greeting.EnvelopeBytes], &ready.Save[0][0])
	require.Same(t, &sent[0], &ready.Send[0].Payload[0])
	require.NoError(t, c.Step(c.now, "b", sent))
	require.Equal(t, a.hist.last(), c.hist.last())
}

// A stale node spreads no view, and the others can name it to the master.
func TestStaleNodeChangesNoView(t *testing.T) {
	w := quiet(t, 3)
	require.NoError(t, w.Run(time.Second))
	w.wipe("b")
	w.enter(viewOf(2, "ba", ""), "b")
	require.EqualValues(t, 1, w.core("a").view.Epoch)
	require.Equal(t, []coterie.NodeID{"b"}, w.findings("a").unfit)
}

// The witness is outside the view, and has missed a view.
func TestNodeWithTheOnlyCopyReportsItsLoss(t *testing.T) {
	w := quiet(t, 3)
	require.NoError(t, w.Run(time.Second))
	alone := viewOf(3, "a", "")
	w.Crash("b")
	w.enter(alone, "a", "c")
	w.commit("a", "only here")
	w.wipe("a")
	w.enter(alone, "a")
	require.True(t, w.core("a").identity.outdated)
	require.NoError(t, w.RunUntil(w.done(w.read("a")), time.Second))
	require.NoError(t, w.judge())
}

// A node that was away while another one got a new disk accepts that disk by its proof. A short record may be older than proofs.
func TestReplacedDiskCountsForANodeThatWasAway(t *testing.T) {
	for _, short := range []bool{false, true} {
		w := quiet(t, 3)
		require.NoError(t, w.Run(time.Second))
		if i := &w.core("c").identity; short {
			w.apps["c"].do(func(_ time.Time, c *Core) {
				c.save(i.memory.AppendDirectories(i.directory.Append([]byte{formatNamed, byte(kindDirectory)})))
			})
			require.NoError(t, w.Run(time.Second))
		}
		w.Crash("c")
		w.enter(viewOf(2, "ab", ""), "a")
		w.wipe("b")
		w.enter(viewOf(2, "ab", ""), "b")
		require.True(t, w.core("b").identity.outdated)
		for _, v := range []View{viewOf(3, "a", ""), viewOf(4, "a", "b"), viewOf(5, "ab", ""), viewOf(6, "ab", "c")} {
			w.enter(v, "a")
		}
		if short {
			w.core("b").identity.gate.Prove(0)
			require.NoError(t, w.Run(time.Second))
		}
		w.Crash("b")
		w.Restart("b")
		if short { // without a proof, a node that starts would yield to the outdated verdict of c
			require.NoError(t, w.Run(time.Second))
		}
		w.Restart("c")
		require.NoError(t, w.Run(2*time.Second))
		w.commit("c", "fed by b")
	}
}

// A wiped node counts its starts from 1 again, so the history has entries with its name and its boot.
func TestOldEntryAnswersNoProposalOfAWipedNode(t *testing.T) {
	w := quiet(t, 2)
	w.commit("b", "old")
	w.enter(viewOf(2, "a", ""), "a")
	w.wipe("b")
	w.Partition([]coterie.NodeID{"b"})
	w.enter(viewOf(2, "a", ""), "b")
	w.enter(viewOf(3, "a", "b"), "a", "b")
	var result []byte
	require.NoError(t, w.apps["b"].ask(&call{command: []byte("x=new"), done: func(a response) { result = a.result }}))
	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return result != nil }, 10*time.Second))
	require.Equal(t, "new", string(result))
}

// The new disk reaches the boot of an old entry, which a restart of the whole chain applies once more.
func TestOldEntryAnswersNoProposalOfALaterStart(t *testing.T) {
	w := quiet(t, 2)
	w.Crash("b")
	w.Restart("b")
	require.NoError(t, w.Run(time.Second))
	w.commit("b", "old")
	w.enter(viewOf(2, "a", ""), "a")
	w.wipe("b")
	for _, v := range []View{viewOf(2, "a", ""), viewOf(3, "a", "b"), viewOf(4, "ab", "")} {
		w.enter(v, "a", "b")
	}
	for _, id := range []coterie.NodeID{"a", "b"} {
		w.Crash(id)
		w.Restart(id)
	}
	require.NoError(t, w.RunUntil(func() bool { return w.core("b").begun }, time.Second))
	var result []byte
	require.NoError(t, w.apps["b"].ask(&call{command: []byte("x=new"), done: func(a response) { result = a.result }}))
	require.NoError(t, w.RunUntil(func() bool { return result != nil }, 10*time.Second))
	require.Equal(t, "new", string(result))
}

func TestDeafNodeIsFound(t *testing.T) {
	w := quiet(t, 3)
	w.Pause("b")
	w.After(20*time.Second, func() { w.Resume("b") })
	for range 500 {
		require.NoError(t, w.Run(50*time.Millisecond))
		require.Empty(t, w.findings("a").deaf, "silence is for the Detector")
	}
	w.Cut("b", "a")
	w.Cut("b", "c")
	require.NoError(t, w.Run(5*time.Second))
	require.Empty(t, w.findings("b").deaf, "nobody hears b, so the others go first")

	w = quiet(t, 3)
	w.Cut("a", "b")
	w.Crash("b")
	w.Restart("b") // so it only sends a handshake
	require.NoError(t, w.Run(8*time.Second))
	require.Equal(t, []coterie.NodeID{"b"}, w.findings("a").deaf)
}

func TestNodeWithABrokenLinkStaysOutside(t *testing.T) {
	for _, link := range [][2]coterie.NodeID{{"a", "b"}, {"b", "a"}} {
		w := newSimWorld(t, sim.Config{Seed: 1}, 3, 0)
		w.manual = true
		require.NoError(t, w.Run(time.Second))
		w.Cut(link[0], link[1])
		w.enter(viewOf(2, "ac", ""), "a", "b")
		require.False(t, w.findings("b").reaches)
		w.Heal()
		require.NoError(t, w.Run(200*time.Millisecond))
		require.True(t, w.findings("b").reaches)
	}
}

// The master promotes no learner without the event. A snapshot of the whole history settles the view during the replay.
func TestSettledIsAnnouncedAfterARestart(t *testing.T) {
	w := quiet(t, 1)
	w.every = 1
	for h := &w.core("a").hist; h.base < h.last(); {
		w.commit("a", strings.Repeat("v", 1<<10+int(h.last())))
		require.NoError(t, w.Run(time.Second))
		require.Less(t, h.last(), uint64(200), "no snapshot covers the history")
	}
	w.Crash("a")
	w.Restart("a")
	require.NoError(t, w.Run(time.Second))
	require.EqualValues(t, 1, w.apps["a"].settled)
}

// The cut comes after each step of the start in turn. In some runs the node has entries by then, but not the identity of the chain.
func TestNodeThatIsCutOffWhileTheChainFormsLearnsOfItsEnd(t *testing.T) {
	testsize.Long(t)
	for id, rest := range map[coterie.NodeID]string{"a": "bc", "b": "ac", "c": "ab"} {
		for steps, named := 0, false; !named; steps++ {
			w := newSimWorld(t, sim.Config{Seed: 1}, 3, 0)
			w.manual = true
			for range steps {
				_, err := w.Step()
				require.NoError(t, err)
			}
			w.core(id).identity.guided, named = false, w.core(id).identity.directory.Group != 0
			v := viewOf(2, rest, "")
			w.Partition([]coterie.NodeID{id}, v.Chain)
			w.enter(v, v.Head())
			w.commit(v.Head(), "without it")
			w.Heal()
			require.NoError(t, w.RunUntil(func() bool { return w.core(id).view.Equal(v) }, 5*time.Second), "%s after %d steps", id, steps)

			w.enter(viewOf(3, rest, string(id)), v.Head(), id)
			w.commit(id, "back")
			require.Equal(t, w.core(v.Head()).identity.directory.Group, w.core(id).identity.directory.Group)
		}
	}
}

// In one run, node b ends its handshakes without the verdicts that it needs, so no further handshake brings it the view.
func TestNodeThatTakesNoPartYetAsksForTheView(t *testing.T) {
	for steps, checked := 0, false; !checked; steps++ {
		w := newSimWorld(t, sim.Config{Seed: 1}, 3, 0)
		w.manual = true
		for range steps {
			_, err := w.Step()
			require.NoError(t, err)
		}
		w.core("b").identity.guided, checked = false, w.core("b").identity.checked
		w.Partition([]coterie.NodeID{"b"}, []coterie.NodeID{"a", "c"})
		v := viewOf(3, "a", "")
		for _, next := range []View{viewOf(2, "ac", ""), v} {
			w.enter(next, "a")
			w.commit("a", fmt.Sprint("in view ", next.Epoch))
		}
		require.NoError(t, w.Run(5*time.Second))
		w.Heal()
		require.NoError(t, w.RunUntil(func() bool { return w.core("b").view.Equal(v) }, 20*time.Second), "after %d steps", steps)
	}
}
