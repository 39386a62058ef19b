package chain

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// operated is a chain with the faults of its operators: nodes with other settings, disks that are wiped or return from the
// past, links to another region, and a second chain whose nodes have the same names and are reached by wrong addresses.
func operated(t *testing.T, seed uint64) (w, other *simWorld) {
	t.Helper()
	world, err := sim.New(sim.Config{Seed: seed, MaxSkew: time.Second, MaxDrift: 90_000, Link: sim.Link{Loss: 0.02}, Disk: sim.Disk{Crash: 0.001}})
	require.NoError(t, err)
	lease := 300 * time.Millisecond
	w = addSimWorld(t, world, "", 3, int(seed%2), func(c *Config) {
		lease += 100 * time.Millisecond
		c.Lease, c.MaxCommandBytes, c.Heartbeat = lease, int(lease/time.Millisecond), 40*time.Millisecond
	})
	other = addSimWorld(t, world, "x/", 2, 0, nil)
	w.careful, other.careful = true, true
	return w, other
}

func runOperated(seed uint64, w, other *simWorld) error {
	if err := w.RunUntil(func() bool { return w.named() && other.named() }, 10*time.Second); err != nil {
		return err
	}
	other.client(0)
	for n := range 5 {
		w.client(n)
	}
	schedule := sim.DrawSchedule(seed, sim.Limits{
		Nodes: w.ids, Length: 8 * time.Second, MaxDrift: 90_000, Foreign: []coterie.NodeID{"x/a", "x/b"},
		Kinds: append(sim.FaultKinds(), sim.FaultFar, sim.FaultWipe, sim.FaultRewind, sim.FaultForeign),
	})
	if err := w.Play(schedule); err != nil {
		return err
	}
	w.stop, other.stop = true, true
	if err := w.Run(3 * time.Second); err != nil {
		return err
	}
	for _, chain := range []*simWorld{w, other} {
		if err := w.RunUntil(chain.even, 2*time.Minute); err != nil {
			return fmt.Errorf("%w\n%v%v", err, schedule, chain)
		}
		if err := chain.judge(); err != nil {
			return err
		}
	}
	if group := w.core("a").identity.directory.Group; group == 0 || group == other.core("a").identity.directory.Group {
		return errors.New("the chains have mixed")
	}
	return nil
}

func TestSurvivesItsOperators(t *testing.T) {
	var all [4]int
	simtest.Seeds(t, testsize.N(5, 1000), func(t *testing.T, seed uint64) {
		w, other := operated(t, seed)
		require.NoError(t, runOperated(seed, w, other))
		for i, v := range [...]int{w.stats.reads, w.stats.writes, w.stats.outdated, w.stats.installed} {
			all[i] += v
		}
	})
	t.Log("reads, writes, outdated, installed", all)
	if testsize.FixedSample() {
		require.NotContains(t, all, 0)
	}
}

// In this run a head returns with an older disk, and must recover entries from its successor.
func TestHeadDoesNotTrustItsDisk(t *testing.T) {
	const seed = 23
	w, other := operated(t, seed)
	require.NoError(t, runOperated(seed, w, other))
}

// TestWipedAndOlderDisksDoNotCount: whichever node of a chain returns with less than it had, nothing that was acknowledged
// is lost, and with a master the node comes back into the chain by itself.
func TestWipedAndOlderDisksDoNotCount(t *testing.T) {
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		for _, wiped := range []bool{false, true} {
			w := newSimWorld(t, sim.Config{Seed: 1}, 3, 0)
			require.NoError(t, w.Run(time.Second))
			write := func(at coterie.NodeID, value string) {
				t.Helper()
				c := w.write(at, value)
				require.NoError(t, w.RunUntil(w.done(c), 20*time.Second))
			}
			write("a", "1")
			old := w.CopyDisk(id)
			write("a", "2")
			w.Crash(id)
			if wiped {
				w.Wipe(id)
			} else {
				w.Restart(id) // on the newer disk
				write("a", "3")
				w.Crash(id)
				w.RestoreDisk(id, old)
			}
			w.Restart(id)
			require.NoError(t, w.RunUntil(func() bool { return w.stats.outdated > 0 }, 5*time.Second))
			require.NoError(t, w.RunUntil(w.even, time.Minute))
			write(id, "4")
			r := w.read(id)
			require.NoError(t, w.RunUntil(w.done(r), 10*time.Second))
			require.NoError(t, w.judge())
		}
	}
}

// TestDiskThatWentBackWithinAnIncarnation: nothing in the directory tells that it is an older copy, for the node was not started
// in between. It gets what it lacks from the others, and without a master.
func TestDiskThatWentBackWithinAnIncarnation(t *testing.T) {
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		w := quiet(t, 3)
		require.NoError(t, w.RunUntil(w.named, time.Second))
		old := w.CopyDisk(id)
		for i := range 10 {
			c := w.write("b", fmt.Sprint(i))
			require.NoError(t, w.RunUntil(w.done(c), time.Second))
		}
		w.Crash(id)
		w.RestoreDisk(id, old)
		w.Restart(id)
		for _, at := range w.ids {
			r := w.read(at)
			require.NoError(t, w.RunUntil(w.done(r), 10*time.Second))
		}
		c := w.write(id, "after")
		require.NoError(t, w.RunUntil(w.done(c), 10*time.Second))
		require.NoError(t, w.judge())
		require.Zero(t, w.stats.outdated)
	}
}

// TestDirectoryOfAnotherChainIsRejected: the node that got it is silent, and changes nobody's view.
func TestDirectoryOfAnotherChainIsRejected(t *testing.T) {
	world, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	w, other := addSimWorld(t, world, "", 3, 0, nil), addSimWorld(t, world, "x/", 3, 0, nil)
	w.manual, other.manual = true, true
	c := w.write("a", "production")
	require.NoError(t, w.RunUntil(w.done(c), time.Second))
	require.NoError(t, world.Do("x/b", func(now time.Time, core coterie.Core) {
		require.NoError(t, core.(*Core).Configure(now, View{Epoch: 9, Chain: []coterie.NodeID{"b", "c"}}))
	}))
	require.NoError(t, w.Run(5*time.Second))

	w.Crash("b")
	w.RestoreDisk("b", w.CopyDisk("x/b"))
	w.Restart("b")
	require.NoError(t, w.Run(10*time.Second))
	require.EqualValues(t, 9, w.core("b").view.Epoch)
	require.False(t, w.core("b").identity.checked)
	require.Error(t, w.core("c").identity.gate.Refusal("b"))
	for _, id := range []coterie.NodeID{"a", "c"} {
		require.EqualValues(t, 1, w.core(id).view.Epoch)
		require.Equal(t, "production", w.apps[id].state["x"])
	}
	require.NoError(t, w.configure("a", 2, "a", "c"))
	c = w.write("a", "goes on")
	require.NoError(t, w.RunUntil(w.done(c), 5*time.Second))
}

// TestLeastSettingsCount: nodes whose settings differ work with the least ones.
func TestLeastSettingsCount(t *testing.T) {
	world, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	w := addSimWorld(t, world, "", 3, 0, func(c *Config) {
		if c.ID == "a" {
			c.MaxCommandBytes, c.Lease = 100, 200*time.Millisecond
		}
	})
	require.NoError(t, w.Run(time.Second))
	require.Equal(t, 200*time.Millisecond, w.core("c").identity.lease)
	large, small := w.write("b", string(make([]byte, 200))), w.write("b", "small")
	require.NoError(t, w.RunUntil(w.done(large, small), time.Second))
	require.Equal(t, 1, len(w.apps["b"].times))
}

func TestJournalWithoutIdentityGetsOne(t *testing.T) {
	v, old := viewOf(1, "a", ""), term{1, 3}
	c, err := NewCore(Config{ID: "a"})
	require.NoError(t, err)
	for _, m := range []message{{kind: kindState, node: "a", boot: 3, view: v}, {kind: kindUpdate, term: old, wrote: old, entries: entriesOf(2, old)}} {
		require.NoError(t, c.Replay(m.encode()))
	}
	for range 3 {
		c.Tick(testEpoch)
		settle(t, c)
	}
	require.Greater(t, c.committed, uint64(2))
	require.NotZero(t, c.identity.directory.Disk)
	require.NotZero(t, c.identity.directory.Group)
}

func TestIdentityOutlivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal := new(host.MemoryJournal)
		cfg := Config{Journal: journal, Snapshots: new(host.MemorySnapshots), SnapshotBytes: 1000, MaxLogBytes: 1 << 20}
		var directories []greeting.Directory
		for range 3 {
			n := startAlone(t, cfg)
			for range 30 { // with a checkpoint
				_, err := n.Propose(t.Context(), []byte("x=1"))
				require.NoError(t, err)
			}
			time.Sleep(time.Second)
			require.NoError(t, n.host.Do(t.Context(), func(_ time.Time, core *Core) { directories = append(directories, core.identity.directory) }))
			require.NoError(t, n.Close())
		}
		require.NotZero(t, directories[0].Group)
		for i, f := range directories {
			require.Equal(t, directories[0].Group, f.Group)
			require.Equal(t, directories[0].Disk, f.Disk)
			require.EqualValues(t, i+1, f.Starts)
		}
	})
}

// named reports whether every node of the chain knows its identity.
func (w *simWorld) named() bool {
	for _, id := range w.ids {
		if w.core(id) == nil || w.core(id).identity.directory.Group == 0 {
			return false
		}
	}
	return true
}

// String tells how far each node is, for a run that failed.
func (w *simWorld) String() string {
	b := fmt.Sprintf("master %+v\n", *w.master)
	for _, id := range w.ids {
		if c := w.core(id); c != nil {
			b += fmt.Sprintf("%s in %v term %v: checked %v outdated %v settled %v, committed %d matched %d durable %d base %d last %d applied %d, %+v\n",
				id, c.view, c.term, c.identity.checked, c.identity.outdated, c.settlement.done, c.committed, c.matched, c.durable, c.hist.base,
				c.hist.last(), w.apps[id].machine.Index, c.identity.directory)
			for _, f := range c.down {
				b += fmt.Sprintf("  feeds %+v, repair %+v\n", *f, f.repair)
			}
			b += fmt.Sprintf("  gap of %d since %v\n", len(c.gap.held), c.gap.since)
		}
	}
	return b
}

// TestCheckpointDoesNotRepeatTheLog: a snapshot lets the journal go, and costs no more than a few records.
func TestCheckpointDoesNotRepeatTheLog(t *testing.T) {
	w := quiet(t, 2)
	w.every = 1 << 30
	require.NoError(t, w.RunUntil(w.named, time.Second))
	for i := range 150 {
		c := w.write("a", fmt.Sprint(i))
		require.NoError(t, w.RunUntil(w.done(c), time.Second))
	}
	c := w.core("a")
	seq, before := c.committed-100, c.journal.records
	require.True(t, c.Compact(w.Now(), seq, Snapshot{Name: "s", Size: 1}))
	ready := c.Ready()
	require.Len(t, ready.Save, 2)
	require.EqualValues(t, before+2, c.journal.records)
	require.InDelta(t, 100, ready.Keep, markEvery+10)
}
