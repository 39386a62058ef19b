package consistencytest

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// A long fault outlasts an election, which takes up to 2 s by default, and leaves the new leader time to commit.
const (
	shortestLongFault = 3 * time.Second
	longestFault      = 6 * time.Second
)

// faultsPerRun is small, because the cost of a check grows exponentially with the writes of unknown outcome.
// Many short runs find as much as a few long runs, and show it in fewer operations.
const faultsPerRun = 3

// drawFaults chooses the faults of one run. Most partitions of [sim.DrawSchedule] would end before an election.
func drawFaults(random *rand.Rand, nodes []coterie.NodeID) sim.Schedule {
	between := func(least, most time.Duration) time.Duration {
		return (least + time.Duration(random.Int64N(int64(most-least)))).Truncate(time.Millisecond)
	}
	some := func(n int) []coterie.NodeID {
		chosen := slices.Clone(nodes)
		random.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
		return slices.Sorted(slices.Values(chosen[:n]))
	}
	long := func() time.Duration { return between(shortestLongFault, longestFault) }
	brief := func() time.Duration { return between(100*time.Millisecond, 2*time.Second) }
	faults := sim.Schedule{
		{Kind: sim.FaultCrash, Nodes: some(1), Duration: long()},
		{Kind: sim.FaultCrash, Nodes: nodes, Duration: brief()},
	}
	for _, duration := range []func() time.Duration{brief, long} {
		faults = append(faults,
			sim.Fault{Kind: sim.FaultPartition, Nodes: some(max(1, (len(nodes)-1)/2)), Duration: duration()},
			sim.Fault{Kind: sim.FaultCut, Nodes: some(1), Duration: duration()},
			sim.Fault{Kind: sim.FaultCut, To: some(1), Duration: duration()},
			sim.Fault{Kind: sim.FaultCut, Duration: duration()},
			sim.Fault{Kind: sim.FaultStall, Nodes: some(1), Duration: duration()},
		)
	}
	random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	faults = faults[:faultsPerRun]
	next := time.Second / 2
	for i := range faults {
		faults[i].At = next
		// A third of the faults overlap the next fault.
		next += max(0, faults[i].Duration+between(-time.Second, 2*time.Second))
	}

	faults = append(faults, stallsBeforeCrashes(faults)...)

	// Messages and syncs take time throughout. Otherwise no fault would begin in the middle of an operation.
	length := faults.End() + 2*time.Second
	link := sim.Link{
		Latency: sim.Exponential(time.Millisecond, between(time.Millisecond, 20*time.Millisecond)),
		Loss:    float64(random.IntN(3)) / 100, Duplicate: float64(random.IntN(3)) / 100,
	}
	disk := sim.Disk{Sync: sim.Exponential(time.Millisecond, between(time.Millisecond, 50*time.Millisecond))}
	faults = append(faults,
		sim.Fault{Kind: sim.FaultLink, Link: &link, Duration: length},
		sim.Fault{Kind: sim.FaultDisk, Nodes: nodes, Disk: &disk, Duration: length},
	)
	slices.SortStableFunc(faults, func(a, b sim.Fault) int { return cmp.Compare(a.At, b.At) })
	return faults
}

// stallsBeforeCrashes makes the disk of a node hang from shortly before its crash, so that the crash interrupts a sync.
// Otherwise few crashes would, and a node that responds before its sync could pass all seeds.
func stallsBeforeCrashes(faults sim.Schedule) sim.Schedule {
	const lead = 2 * longestPause // enough for the next write to arrive
	var stalls sim.Schedule
	for _, f := range faults {
		if f.Kind == sim.FaultCrash {
			stalls = append(stalls, sim.Fault{Kind: sim.FaultStall, Nodes: f.Nodes, At: f.At - lead, Duration: lead + f.Duration})
		}
	}
	return stalls
}
