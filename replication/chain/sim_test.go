package chain

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// faulty is a world of 2 to 4 nodes in the chain and up to 2 that are to join, with everything that can go wrong.
func faulty(tb testing.TB, seed uint64, trace *sim.Trace) *simWorld {
	tb.Helper()
	return newSimWorld(tb, sim.Config{
		Seed: seed, Trace: trace, MaxSkew: time.Second, MaxDrift: 90_000,
		Link: sim.Link{Loss: 0.02, Duplicate: 0.02, Reorder: 0.05},
		Disk: sim.Disk{Crash: 0.002, Slow: 0.1},
	}, 2+int(seed%3), int(seed/3%3))
}

// run plays a drawn schedule over busy clients, and then requires that everybody comes to the same state.
func (w *simWorld) run(seed uint64) error {
	for n := range 5 {
		w.client(n)
	}
	w.cutMaster()
	schedule := sim.DrawSchedule(seed, sim.Limits{Nodes: w.ids, Length: 8 * time.Second, MaxRate: 2, MaxDrift: 90_000})
	if err := w.Play(schedule); err != nil {
		return err
	}
	w.stop = true
	clear(w.cut)
	if err := w.Run(3 * time.Second); err != nil {
		return err
	}
	if err := w.RunUntil(w.even, time.Minute); err != nil {
		return fmt.Errorf("after the faults: %w", err)
	}
	w.stop = false
	before := w.stats
	for n := range 5 {
		w.client(n)
	}
	err := w.RunUntil(func() bool { return w.stats.reads > before.reads+20 && w.stats.writes > before.writes+20 }, time.Minute)
	if err != nil {
		return fmt.Errorf("afterwards: %w", err)
	}
	return w.judge()
}

func (w *simWorld) judge() error {
	result, err := consistency.Linearizable(context.Background(), w.rec.History(), consistency.Register(""))
	if err != nil {
		return err
	}
	if result.Verdict != consistency.Holds {
		return fmt.Errorf("not linearizable: %v", result)
	}
	return nil
}

// cutMaster takes nodes off the master now and then.
func (w *simWorld) cutMaster() {
	if w.stop {
		return
	}
	id := w.ids[w.Rand().IntN(len(w.ids))]
	w.cut[id] = !w.cut[id]
	w.After(time.Duration(w.Rand().Int64N(int64(2*time.Second))), w.cutMaster)
}

// Whatever goes wrong, the history is linearizable, nothing that was committed changes, and no update is applied twice;
// once it is over, everybody comes into the chain and to the same state.
func TestLinearizableUnderFaults(t *testing.T) {
	var all [8]int
	simtest.Seeds(t, testsize.N(9, 5000), func(t *testing.T, seed uint64) {
		w := faulty(t, seed, nil)
		require.NoError(t, w.run(seed))
		require.Zero(t, w.Stats().Rejected)
		s := w.stats
		for i, v := range [...]int{s.reads, s.local, s.writes, s.unknown, s.views, s.installed, s.truncated, int(w.Stats().Crashes)} {
			all[i] += v
		}
	})
	t.Log("reads, local, writes, unknown, views, installed, truncated, crashes", all)
}

// Each of these runs meets a rare case, in which a bug of testdata/planted breaks a promise.
func TestLinearizableInRareCases(t *testing.T) {
	for _, seed := range []uint64{1, 5, 43} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { require.NoError(t, faulty(t, seed, nil).run(seed)) })
	}
}

func TestDeterministic(t *testing.T) {
	testsize.OneGoroutine(t)
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { require.NoError(t, faulty(t, 7, trace).run(7)) })
}

// quiet is a world without faults but those that the test makes, and without a master but the test.
func quiet(tb testing.TB, n int) *simWorld {
	tb.Helper()
	w := newSimWorld(tb, sim.Config{Seed: 1}, n, 0)
	w.manual = true
	require.NoError(tb, w.Run(300*time.Millisecond))
	for _, id := range w.ids {
		require.True(tb, w.core(id).settlement.done)
		require.True(tb, w.core(id).mayServe())
	}
	return w
}

// try is one operation at a node by a client of its own; the call tells whether it is done.
func (w *simWorld) try(id coterie.NodeID, in access) *simCall {
	w.tries++
	a := w.apps[id]
	c := &simCall{client: 100 + w.tries, key: in.Key, then: func() {}}
	c.op = w.rec.Invoke(c.client, in)
	a.operate(c, in)
	return c
}

func (w *simWorld) write(id coterie.NodeID, value string) *simCall {
	return w.try(id, access{Kind: consistency.Write, Key: "x", Value: value})
}

func (w *simWorld) read(id coterie.NodeID) *simCall {
	return w.try(id, access{Kind: consistency.Read, Key: "x"})
}

func (w *simWorld) done(calls ...*simCall) func() bool {
	return func() bool {
		for _, c := range calls {
			if !c.done {
				return false
			}
		}
		return true
	}
}

// configure is an operator who tells one node.
func (w *simWorld) configure(id coterie.NodeID, epoch uint64, chain ...coterie.NodeID) error {
	var err error
	if e := w.Do(id, func(now time.Time, core coterie.Core) {
		err = core.(*Core).Configure(now, View{Epoch: epoch, Chain: chain})
	}); e != nil {
		return e
	}
	return err
}

// abandoned cuts a node off, writes without it, and goes on reading there: what a client sees there may be rejected, never
// old. It returns how many reads were answered there, and how long the write took.
func (w *simWorld) abandoned(node coterie.NodeID, rest ...coterie.NodeID) (answered int, took time.Duration) {
	first := w.write(rest[0], "before")
	require.NoError(w.t, w.RunUntil(w.done(first), time.Second))
	require.NoError(w.t, w.Run(100*time.Millisecond))
	w.Partition([]coterie.NodeID{node})
	begin := w.Elapsed()
	require.NoError(w.t, w.configure(rest[0], 2, rest...))
	after := w.write(rest[0], "after")
	for range 200 {
		c := w.read(node)
		require.NoError(w.t, w.Run(10*time.Millisecond))
		if c.done {
			answered++
		}
		if after.done && took == 0 {
			took = w.Elapsed() - begin
		}
	}
	require.NoError(w.t, w.RunUntil(w.done(after), 10*time.Second))
	return answered, took
}

// The classic hole: a tail, or any node that answers reads, is left out of the chain while it is cut off, and does not
// know it. It answers while its lease lasts, and nothing is committed without it until then.
func TestNodeLeftOutNeverReadsWhatIsOld(t *testing.T) {
	for _, node := range []coterie.NodeID{"a", "b", "c"} {
		w := quiet(t, 3)
		rest := w.master.view.without(node).Chain
		for _, id := range w.ids { // as far apart as clocks may be
			w.Clock(id).SetDrift(95_000)
		}
		w.Clock(node).SetDrift(-95_000)
		answered, took := w.abandoned(node, rest...)
		require.Positive(t, answered)
		require.Less(t, answered, 60) // of 200: no longer than its lease
		require.Greater(t, took, 400*time.Millisecond)
		require.Less(t, took, 800*time.Millisecond) // the lease and a quarter, and little more
		require.NoError(t, w.judge())
		w.Heal()
		require.NoError(t, w.Run(time.Second))
		require.Equal(t, uint64(2), w.core(node).view.Epoch) // it was told
		require.Negative(t, w.core(node).place)
	}
}

// The promise outlives whoever gave it: a node that crashes in a new view, before the lease of whom it left out has
// ended, must not forget that when it is back.
func TestRestartWaitsForLeasesGivenBefore(t *testing.T) {
	w := quiet(t, 3)
	first := w.write("a", "before")
	require.NoError(t, w.RunUntil(w.done(first), time.Second))
	require.NoError(t, w.Run(100*time.Millisecond))
	w.Partition([]coterie.NodeID{"c"})
	require.NoError(t, w.configure("a", 2, "a", "b"))
	require.NoError(t, w.Run(30*time.Millisecond))
	for _, id := range []coterie.NodeID{"a", "b"} {
		require.Equal(t, uint64(2), w.core(id).view.Epoch)
		w.Crash(id)
		w.Restart(id)
	}
	require.NoError(t, w.Run(10*time.Millisecond))
	after := w.write("a", "after")
	for range 100 {
		w.read("c")
		require.NoError(t, w.Run(10*time.Millisecond))
	}
	require.NoError(t, w.RunUntil(w.done(after), 5*time.Second))
	require.NoError(t, w.judge())
}

// So does one that was given in the view itself: nodes that crash, and hear only then that another is left out, wait for
// what they may have given it before.
func TestRestartRemembersWhomItGaveALease(t *testing.T) {
	w := quiet(t, 3)
	first := w.write("a", "before")
	require.NoError(t, w.RunUntil(w.done(first), time.Second))
	require.NoError(t, w.Run(100*time.Millisecond))
	w.Partition([]coterie.NodeID{"c"})
	for _, id := range []coterie.NodeID{"a", "b"} {
		w.Crash(id)
		w.Restart(id)
	}
	require.NoError(t, w.Run(10*time.Millisecond))
	require.NoError(t, w.configure("a", 2, "a", "b"))
	after := w.write("a", "after")
	for range 100 {
		w.read("c")
		require.NoError(t, w.Run(10*time.Millisecond))
	}
	require.NoError(t, w.RunUntil(w.done(after), 5*time.Second))
	require.NoError(t, w.judge())
}

// An acknowledged update survives the loss of all nodes but one, in any order, and that of all disks' caches at once.
func TestAcknowledgedSurvivesAllButOne(t *testing.T) {
	for _, order := range [][]coterie.NodeID{{"a", "b", "c"}, {"c", "b", "a"}, {"b", "a", "c"}} {
		w := quiet(t, 3)
		chain := w.master.view.Chain
		for i, gone := range order {
			c := w.write(chain[len(chain)-1], fmt.Sprint(i))
			require.NoError(t, w.RunUntil(w.done(c), 3*time.Second))
			if i == len(order)-1 {
				break
			}
			w.Crash(gone)
			chain = slices.DeleteFunc(slices.Clone(chain), func(id coterie.NodeID) bool { return id == gone })
			require.NoError(t, w.configure(chain[0], uint64(2+i), chain...))
		}
		last := order[2]
		w.Crash(last)
		w.Restart(last)
		c := w.read(last)
		require.NoError(t, w.RunUntil(w.done(c), 3*time.Second))
		v, _ := w.apps[last].machine.Query([]byte("x"))
		require.Equal(t, "2", string(v))
		require.NoError(t, w.judge())
	}
}

// A power failure of the whole chain in the moment of an acknowledgement loses nothing.
func TestAcknowledgedSurvivesAPowerFailure(t *testing.T) {
	w := quiet(t, 3)
	for i := range 30 {
		id := w.ids[i%3]
		c := w.write(id, fmt.Sprint(i))
		require.NoError(t, w.RunUntil(w.done(c), 3*time.Second))
		for _, id := range w.ids {
			w.Crash(id)
		}
		for _, id := range w.ids {
			w.Restart(id)
		}
		r := w.read(w.ids[(i+1)%3])
		require.NoError(t, w.RunUntil(w.done(r), 5*time.Second))
	}
	require.NoError(t, w.judge())
	require.Empty(t, w.broken)
}

// A client's update is applied once though its head dies with it: the node that proposed it sends it to the next head,
// which may have it already. The world's machines count.
func TestRetryAfterTheHeadFailedIsAppliedOnce(t *testing.T) {
	twice := 0
	for i := range 40 {
		w := quiet(t, 3)
		c := w.write("c", "once")
		require.NoError(t, w.Run(time.Duration(i)*200*time.Microsecond)) // the head dies here, with it or without
		w.Crash("a")
		require.NoError(t, w.configure("b", 2, "b", "c"))
		require.NoError(t, w.RunUntil(w.done(c), 10*time.Second))
		require.NoError(t, w.Run(3*time.Second))
		require.Empty(t, w.broken)
		require.Equal(t, 1, w.apps["c"].times["x=once"])
		n := 0
		for _, e := range w.log {
			if string(e.Command) == "x=once" {
				n++
			}
		}
		twice += n - 1
	}
	t.Log(twice, "were in the history twice")
}

// A chain of one is a chain.
func TestOneNode(t *testing.T) {
	w := quiet(t, 1)
	c := w.write("a", "1")
	require.NoError(t, w.RunUntil(w.done(c), time.Second))
	r := w.read("a")
	require.NoError(t, w.RunUntil(w.done(r), time.Second))
	require.NoError(t, w.judge())
}

// A node must not lead that was not given what was committed before it came.
func TestHeadMustBeWhole(t *testing.T) {
	w := newSimWorld(t, sim.Config{Seed: 1}, 2, 1)
	w.manual = true
	require.NoError(t, w.Run(300*time.Millisecond))
	require.ErrorIs(t, w.configure("c", 2, "c"), ErrView)
	require.ErrorIs(t, w.configure("a", 1, "b", "a"), ErrView)
	require.ErrorIs(t, w.configure("a", 0, "a"), ErrView)
	require.ErrorIs(t, w.configure("a", 2), ErrView)
	require.NoError(t, w.configure("a", 1, "a", "b"))
	require.Equal(t, uint64(1), w.core("a").view.Epoch)
}
