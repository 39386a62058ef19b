// Package simtest helps to test protocols with package sim: many seeds, faults that shrink, and a check that a run is
// deterministic.
//
//   - Use [Seeds] for the usual test over many worlds. It reports the seed that failed.
//   - Use [Schedules] to reduce a failure. The package rapid then looks for the fewest and mildest faults that still
//     break the invariant.
//   - Use [RequireDeterministic] once per protocol. A Core that depends on map order, real time or global randomness
//     cannot be replayed.
//
// It is for tests only.
package simtest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
)

// SeedVariable is the environment variable that makes Seeds run only one seed.
const SeedVariable = "COTERIE_SEED"

// Seeds runs f for the seeds 1 to n, each as a subtest. It stops at the first failure and prints the command that
// repeats it. Two environment variables choose other seeds:
//
//   - COTERIE_FIRST_SEED is the first of the n seeds, a decimal number from 1.
//   - COTERIE_SEED is the only seed, whether or not it is within n. It overrides COTERIE_FIRST_SEED.
//
// Keep the default for each commit, so that one commit gets one verdict. Let a nightly job try new worlds:
//
//	COTERIE_FIRST_SEED=$(date +%s)000 go test ./...
func Seeds(t *testing.T, n int, f func(t *testing.T, seed uint64)) {
	t.Helper()
	for seed := range testsize.KitSeeds(t, n) {
		if !runSeed(t, seed, f) {
			return
		}
	}
}

// runSeed reports whether the seed passed. The hint comes from a deferred call, so that it is printed for a panic too.
func runSeed(t *testing.T, seed uint64, f func(t *testing.T, seed uint64)) bool {
	t.Helper()
	return t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
		done := false
		defer func() {
			if t.Failed() || !done && !t.Skipped() {
				t.Logf("replay this run with %s=%d go test -run '%s'", SeedVariable, seed, pattern(t.Name()))
			}
		}()
		f(t, seed)
		done = true
	})
}

// pattern returns the argument of go test -run that selects a test, given the name of one of its subtests. The result is
// safe between the single quotes of a shell.
func pattern(subtest string) string {
	parents := strings.Split(subtest, "/")
	parents = parents[:len(parents)-1]
	for i, name := range parents {
		parents[i] = "^" + regexp.QuoteMeta(name) + "$"
	}
	return strings.ReplaceAll(strings.Join(parents, "/"), "'", `\x27`)
}

// Schedules generates schedules within the limits, for rapid. A failing schedule shrinks to fewer, earlier, shorter and
// milder faults. Limits.Kinds must list the kinds from the mildest to the worst.
func Schedules(limits sim.Limits) *rapid.Generator[sim.Schedule] {
	limits = limits.WithDefaults()
	faults := rapid.SliceOfN(Faults(limits), 0, 20)
	return rapid.Custom(func(t *rapid.T) sim.Schedule {
		return limits.Bounded(faults.Draw(t, "faults"))
	})
}

// Faults generates single faults within the limits.
func Faults(limits sim.Limits) *rapid.Generator[sim.Fault] {
	limits = limits.WithDefaults()
	return rapid.Custom(func(t *rapid.T) sim.Fault {
		at := milliseconds(t, "at", limits.Length-time.Millisecond)
		f := sim.Fault{
			At:       at,
			Duration: time.Millisecond + milliseconds(t, "duration", min(limits.MaxFor, limits.Length-at)-time.Millisecond),
			Kind:     rapid.SampledFrom(limits.Kinds).Draw(t, "kind"),
			Nodes:    someNodes(t, "nodes", limits.Nodes, 1),
		}
		drawDetails(t, &f, limits)
		return f
	})
}

func drawDetails(t *rapid.T, f *sim.Fault, limits sim.Limits) {
	switch f.Kind {
	case sim.FaultCut:
		f.To = someNodes(t, "to", others(limits.Nodes, f.Nodes), 0)
	case sim.FaultLink:
		f.To = someNodes(t, "to", others(limits.Nodes, f.Nodes), 0)
		f.Link = &sim.Link{
			Latency:   sim.Uniform(0, time.Millisecond+milliseconds(t, "latency", 100*time.Millisecond)),
			Loss:      percent(t, "loss", limits.MaxLoss),
			Duplicate: percent(t, "duplicate", 0.2),
			Reorder:   percent(t, "reorder", 0.2),
		}
	case sim.FaultDisk:
		f.Disk = &sim.Disk{
			Sync:  sim.Exponential(0, time.Millisecond+milliseconds(t, "sync", 50*time.Millisecond)),
			Crash: percent(t, "crash", 0.1),
		}
	case sim.FaultDrift:
		f.Drift = rapid.Float64Range(-limits.MaxDrift, limits.MaxDrift).Draw(t, "drift")
	case sim.FaultJump:
		f.Jump = time.Duration(rapid.Int64Range(-limits.MaxJump.Milliseconds(), limits.MaxJump.Milliseconds()).Draw(t, "jump")) * time.Millisecond
	case sim.FaultFar:
		f.To = someNodes(t, "to", others(limits.Nodes, f.Nodes), 0)
	case sim.FaultRewind:
		f.Age = milliseconds(t, "age", f.At)
	case sim.FaultForeign:
		f.To = someNodes(t, "to", limits.Foreign, 1)
	case sim.FaultCrash, sim.FaultPause, sim.FaultStall, sim.FaultPartition, sim.FaultFull, sim.FaultWipe:
	}
}

// milliseconds chooses a duration in whole milliseconds, so that a shrunk schedule is easy to read.
func milliseconds(t *rapid.T, name string, most time.Duration) time.Duration {
	return time.Duration(rapid.Int64Range(0, max(most.Milliseconds(), 0)).Draw(t, name)) * time.Millisecond
}

func percent(t *rapid.T, name string, most float64) float64 {
	return float64(rapid.IntRange(0, int(most*100)).Draw(t, name)) / 100
}

func someNodes(t *rapid.T, name string, nodes []coterie.NodeID, least int) []coterie.NodeID {
	if len(nodes) == 0 {
		return nil
	}
	return rapid.SliceOfNDistinct(rapid.SampledFrom(nodes), least, len(nodes), rapid.ID[coterie.NodeID]).Draw(t, name)
}

func others(nodes, not []coterie.NodeID) []coterie.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(id coterie.NodeID) bool { return slices.Contains(not, id) })
}
