package primarybackup

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/consistency/consistencytest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// modeConfig is a group of n nodes, of which the first is primary.
func modeConfig(mode Mode, n int) Config {
	v := View{Epoch: 1, Primary: "a", Mode: mode}
	for i := 1; i < n; i++ {
		v.Backups = append(v.Backups, coterie.NodeID(rune('a'+i)))
	}
	if mode == SemiSync {
		v.Acks = n / 2
	}
	return Config{
		Initial: v, Window: Window{Records: 8, Bytes: 60, Age: 300 * time.Millisecond}, RetainBytes: 100, ChunkBytes: 700,
		MaxMessageBytes: 50, Heartbeat: 30 * time.Millisecond, FailoverWait: 100 * time.Millisecond,
	}
}

// run plays a drawn schedule over busy clients, heals everything and requires progress.
func run(t *testing.T, seed uint64, mode Mode, trace *sim.Trace) (*world, error) {
	t.Helper()
	n := 2 + int(seed%3)
	if mode == SemiSync {
		n = 3 + int(seed%3)
	}
	w := newWorld(t, n, sim.Config{
		Seed: seed, Trace: trace, MaxSkew: time.Second, MaxDrift: 200,
		Link: sim.Link{Loss: 0.02, Duplicate: 0.03, Reorder: 0.1}, Disk: sim.Disk{Crash: 0.002, Slow: 0.1},
	}, modeConfig(mode, n))
	w.wrong = 0.002
	w.busy = true
	for i := range 4 {
		w.client(i)
	}
	if err := w.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: w.ids, Length: 5 * time.Second, MaxRate: 3})); err != nil {
		return w, err
	}
	return w, w.settle()
}

func judge(t *testing.T, w *world) {
	t.Helper()
	consistencytest.RequireLinearizable(t, w.history.History(), consistency.Register(""))
}

func TestSurvivesFaults(t *testing.T) {
	for _, mode := range []Mode{Sync, SemiSync, Async} {
		t.Run(mode.String(), func(t *testing.T) {
			ran, acked, failed, installs, unknowns, lost, most := 0, 0, 0, 0, 0, 0, loss{}
			seeds := testsize.N(5, 800)
			if mode == Async { // few of its runs lose a write
				seeds = testsize.N(10, 800)
			}
			simtest.Seeds(t, seeds, func(t *testing.T, seed uint64) {
				w, err := run(t, seed, mode, nil)
				require.NoError(t, err)
				if mode != Async {
					judge(t, w)
				}
				ran++
				acked, failed, installs, unknowns, lost = acked+len(w.acked), failed+w.failed, installs+w.installs, unknowns+w.unknowns, lost+len(w.lost)
				most.records, most.bytes = max(most.records, w.most.records), max(most.bytes, w.most.bytes)
			})
			t.Logf("%d acknowledged, %d unknown, %d lost (at most %d records, %d bytes at once), %d epochs, %d snapshots taken", acked, unknowns, lost, most.records, most.bytes, failed, installs)
			require.True(t, mode == Async || lost == 0)
			if testsize.FixedSample() { // it did not pass by doing nothing
				require.Greater(t, acked, 50*ran)
				require.Greater(t, failed, ran)
				require.Positive(t, installs)
				require.True(t, mode != Async || lost > 0)
			}
		})
	}
}

// Each of these runs meets a rare case, in which a bug of testdata/planted breaks a promise.
func TestSurvivesRareCases(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, test := range []struct {
		mode Mode
		seed uint64
	}{
		{Sync, 1}, {Sync, 8}, {Sync, 12}, {Sync, 92}, {Sync, 203}, {SemiSync, 3}, {SemiSync, 100}, {Async, 69},
	} {
		t.Run(fmt.Sprintf("%s-%d", test.mode, test.seed), func(t *testing.T) {
			w, err := run(t, test.seed, test.mode, nil)
			require.NoError(t, err)
			if test.mode != Async {
				judge(t, w)
			}
		})
	}
}

// In this run, a confirms a snapshot while the group gets its identity. The primary must repeat the view until a has the identity.
func TestALearnerGetsTheIdentityAfterItsSnapshot(t *testing.T) {
	w := newWorld(t, 3, sim.Config{Seed: 383, Link: sim.Link{Loss: 0.01}}, modeConfig(Sync, 3))
	w.busy = true
	for i := range 3 {
		w.client(i)
	}
	require.NoError(t, w.Play(sim.Schedule{
		{At: 177 * time.Millisecond, Duration: 359 * time.Millisecond, Kind: sim.FaultCrash, Nodes: []coterie.NodeID{"a", "b"}},
		{At: 497 * time.Millisecond, Duration: 719 * time.Millisecond, Kind: sim.FaultCrash, Nodes: []coterie.NodeID{"a"}},
	}))
	require.NoError(t, w.settle())
}

// A failure of these shrinks to the fewest and mildest faults.
func TestSurvivesShrinkableSchedules(t *testing.T) {
	testsize.Checks(t, 10, 2000)
	rapid.Check(t, func(rt *rapid.T) {
		mode := Mode(rapid.IntRange(0, 2).Draw(rt, "mode"))
		seed := rapid.Uint64Range(1, 1<<20).Draw(rt, "seed")
		w := newWorld(t, 3, sim.Config{Seed: seed, Link: sim.Link{Loss: 0.01}}, modeConfig(mode, 3))
		w.busy = true
		for i := range 3 {
			w.client(i)
		}
		schedule := simtest.Schedules(sim.Limits{Nodes: w.ids, Length: 3 * time.Second}).Draw(rt, "schedule")
		require.NoError(rt, w.Play(schedule))
		require.NoError(rt, w.settle())
		if mode != Async {
			consistencytest.RequireLinearizable(rt, w.history.History(), consistency.Register(""))
		}
	})
}

func TestDeterministic(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, mode := range []Mode{Sync, SemiSync, Async} {
		t.Run(fmt.Sprint(mode), func(t *testing.T) {
			simtest.RequireDeterministic(t, func(trace *sim.Trace) {
				_, err := run(t, 7, mode, trace)
				require.NoError(t, err)
			})
		})
	}
}
