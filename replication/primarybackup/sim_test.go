package primarybackup

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testsize"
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
func run(t *testing.T, seed uint64, mode Mode, planted bugs, trace *sim.Trace) (*world, error) {
	t.Helper()
	n := 2 + int(seed%3)
	if mode == SemiSync {
		n = 3 + int(seed%3)
	}
	w := newWorld(t, n, sim.Config{
		Seed: seed, Trace: trace, MaxSkew: time.Second, MaxDrift: 200,
		Link: sim.Link{Loss: 0.02, Duplicate: 0.03, Reorder: 0.1}, Disk: sim.Disk{Crash: 0.002, Slow: 0.1},
	}, modeConfig(mode, n), planted)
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
			seeds := testsize.N(20, 800)
			if mode == Async { // few of its runs lose a write
				seeds = testsize.N(40, 800)
			}
			simtest.Seeds(t, seeds, func(t *testing.T, seed uint64) {
				w, err := run(t, seed, mode, bugs{}, nil)
				require.NoError(t, err)
				if mode != Async {
					judge(t, w)
				}
				ran++
				acked, failed, installs, unknowns, lost = acked+len(w.acked), failed+w.failed, installs+w.installs, unknowns+w.unknowns, lost+len(w.lost)
				most.records, most.bytes = max(most.records, w.most.records), max(most.bytes, w.most.bytes)
			})
			t.Logf("%d acknowledged, %d unknown, %d lost (at most %d records, %d bytes at once), %d epochs, %d snapshots taken", acked, unknowns, lost, most.records, most.bytes, failed, installs)
			if ran > 1 { // it did not pass by doing nothing
				require.Greater(t, acked, 50*ran)
				require.Greater(t, failed, ran)
				require.Positive(t, installs)
				require.True(t, mode == Async || lost == 0)
			}
			if ran >= 40 && mode == Async { // fewer may be lucky
				require.Positive(t, lost)
			}
		})
	}
}

// What the simulation is for: each of these mistakes is found.
func TestPlantedBugsAreFound(t *testing.T) {
	for _, planted := range []struct {
		name string
		mode Mode
		bugs bugs
		seed uint64 // the search begins here, where it has succeeded before
	}{
		{"one backup is taken for all", Sync, bugs{sloppySync: true}, 203},
		{"reads ask nobody", Sync, bugs{localRead: true}, 1},
		{"the new view's rule alone", SemiSync, bugs{jointless: true}, 339},
		{"beyond the window", Async, bugs{anyWindow: true}, 69},
		{"no way back to the common point", Sync, bugs{keepSuffix: true}, 12},
		{"an epoch that is over is obeyed", Sync, bugs{obeyOld: true}, 12},
		{"too few seals", SemiSync, bugs{shortSeal: true}, 116},
		{"acknowledged before it is durable", Sync, bugs{alreadyDone: true, noRecovery: true}, 180},
	} {
		t.Run(planted.name, func(t *testing.T) {
			if testsize.Race() {
				t.Skip("takes many seeds")
			}
			for seed := planted.seed; seed <= planted.seed+400; seed++ {
				w, err := run(t, seed, planted.mode, planted.bugs, nil)
				if violation, ok := errors.AsType[*sim.ViolationError](err); ok {
					t.Logf("seed %d: %v", seed, violation.Err)
					return
				}
				if err != nil || planted.mode == Async {
					continue
				}
				r, err := consistency.Linearizable(context.Background(), w.history.History(), consistency.Register(""))
				require.NoError(t, err)
				if r.Verdict == consistency.Violated {
					t.Logf("seed %d: %v", seed, r)
					return
				}
			}
			t.Fatal("not found")
		})
	}
}

// A failure of these shrinks to the fewest and mildest faults.
func TestSurvivesShrinkableSchedules(t *testing.T) {
	testsize.Checks(t, 40, 2000)
	rapid.Check(t, func(rt *rapid.T) {
		mode := Mode(rapid.IntRange(0, 2).Draw(rt, "mode"))
		seed := rapid.Uint64Range(1, 1<<20).Draw(rt, "seed")
		w := newWorld(t, 3, sim.Config{Seed: seed, Link: sim.Link{Loss: 0.01}}, modeConfig(mode, 3), bugs{})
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
	for _, mode := range []Mode{Sync, SemiSync, Async} {
		t.Run(fmt.Sprint(mode), func(t *testing.T) {
			simtest.RequireDeterministic(t, func(trace *sim.Trace) {
				_, err := run(t, 7, mode, bugs{}, trace)
				require.NoError(t, err)
			})
		})
	}
}
