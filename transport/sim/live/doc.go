// Package live plays the faults of the simulator on running nodes, and draws their real messages in the simulator's diagram.
//
// Use it to test a whole program with its goroutines, sockets and files, without a proxy and without privileges.
// To test a protocol, use package sim: it is far faster, and it repeats a run exactly.
// To check that a service stays linearizable, use [github.com/coterie-go/coterie/replication/consistency/consistencytest.RunService].
//
//	faults, err := live.NewFaults(live.Config{Seed: 1, Nodes: all, Targets: all[2:], Healthy: objective.Err})
//	cfg.Transport, cfg.Journal = faults.Transport(tcp), faults.Journal(log) // before the node starts
//	report, err := faults.Run(ctx, schedule)
//
// [Capture] records the messages of a node, and [Merge] joins the records of all nodes.
//
// # Guarantees
//
//   - [Faults.Run] checks the whole schedule and Config.Healthy before the first fault.
//   - Faults touch Config.Targets only, and at most Config.MaxDown nodes at once.
//   - After Run returns or panics, no fault is left. Healing never waits for a stuck connection or disk.
//   - A fault holds for open and new connections, and for a node that restarts with new wrappers.
//   - A full disk loses no acknowledged record. A Journal that failed stays failed.
//   - Without a fault, the wrapper of a transport takes no lock and allocates nothing.
//
// # Limits
//
// Faults act on messages and appends, not on the kernel: connections stay open during a partition.
// Traffic with nodes outside Config.Nodes, and reads from disks, are not affected.
// A link delays at most 32 MiB, and loses further messages. The seed fixes the random choices, but not the order of real events.
//
// # Faults
//
//	kind            effect
//	partition, cut  messages are lost
//	link, far       latency, loss, duplicates, reordering and bandwidth, added to the real link
//	disk            each Append and each snapshot takes longer
//	stall           writes wait until the fault ends
//	full            writes fail with sim.ErrFull
//	crash           calls Config.Crash, and Config.Restart at the end
//
// Run rejects all other kinds, among them the faults of clocks. It also rejects Disk.Slow and Disk.Crash.
// If link or disk faults overlap, the newest active fault counts.
//
// A fault touches its Nodes. A cut, link or far fault touches either its Nodes or its To: the shorter list that holds targets only.
// The touched nodes play the fault in both directions, so only the targets need wrappers.
//
// # Random schedules
//
// Run rejects most schedules that [sim.DrawSchedule] makes with its default limits. These settings fit:
//
//	limits := sim.Limits{Nodes: nodes, MaxDown: 1, Kinds: []sim.FaultKind{
//		sim.FaultCrash, sim.FaultStall, sim.FaultFull, sim.FaultPartition, sim.FaultCut, sim.FaultLink, sim.FaultFar,
//	}}
//	cfg := live.Config{Nodes: nodes, Targets: nodes, MaxDown: len(nodes), Crash: crash, Restart: restart}
//
// Leave out sim.FaultDisk, because DrawSchedule gives it a Disk.Crash. The two fields named MaxDown count different things:
//
//   - sim.Limits.MaxDown counts only the stopped nodes, such as a crashed one. DrawSchedule drops a fault beyond that limit.
//   - Config.MaxDown counts each node that any fault touches, even a slow link. Run rejects a schedule beyond that limit.
package live
