// Package sim runs a whole cluster of Cores in one goroutine, on virtual time, with simulated faults, and repeats a run
// exactly from the same seed.
//
// This runs two nodes with packet loss and crashes, and checks an invariant after each event. Some error checks are omitted.
//
//	world, err := sim.New(sim.Config{Seed: 1, Link: sim.Link{Loss: 0.1}, Disk: sim.Disk{Crash: 0.33}})
//	done := 0
//	for _, id := range []coterie.NodeID{"client", "server"} {
//		err = errors.Join(err, world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
//			return &counter{}, sim.EventFunc(func(time.Time, any) { done++ })
//		}}))
//	}
//	world.Invariant("what was done is on disk", func(w *sim.World) error {
//		if onDisk := len(w.Records("server")); onDisk < done {
//			return fmt.Errorf("%d done, %d on disk", done, onDisk)
//		}
//		return nil
//	})
//	for i := range 100 {
//		world.After(time.Duration(i)*10*time.Millisecond, func() {
//			_ = world.Do("client", func(_ time.Time, core coterie.Core) {
//				core.(*counter).out.Send("server", []byte("add"))
//			})
//		})
//	}
//	fmt.Println(err, world.Run(time.Minute)) // <nil> <nil>
//
// The counter is your protocol: a [coterie.Core], with Replay(record []byte) error, Step(now time.Time, from coterie.NodeID,
// payload []byte) error, Tick(now time.Time) and Ready() coterie.Ready. Its field out is a [coterie.Outbox], which collects the
// calls of Save(record), Send(to, payload) and Emit(event). Ready returns out.Take().
//
// Use it to test a protocol, or an application built on a protocol: thousands of seeds, each with its own faults, and
// an invariant checked after every event. Do not use it for these purposes:
//
//   - Proofs: sim is not a model checker. It samples schedules and proves nothing about the others.
//   - Code that has goroutines of its own: use testing/synctest, or play the same faults on running nodes by package live.
//   - Performance of real hardware: the times follow only from the configured distributions.
//
// A [World] has nodes, and links between the nodes. Each node has a Core, a disk (journal and snapshots) and a clock,
// and may have an [App] that gets the core's events. The World performs the effects of a Core as transport/host does:
//
//  1. Step the whole inbox in one batch, with the messages of the node to itself first.
//  2. Call Tick when it is due, then Ready once.
//  3. Send the Early messages at once.
//  4. Send the other messages and pass on the events when the batch's Save is durable.
//
// The World is harsher than a real host in one way, on purpose. While a Save is in progress, the core continues to
// step, and later Saves queue behind it.
//
// A core that spins is a violation. A core spins if it keeps asking for a Tick at a time in the past, and 500 such Ticks
// save, send and emit nothing. A core may ask for the time of the current call as often as it likes.
//
// # Fault model
//
// Links lose, repeat, delay and reorder messages, and may be cut in one direction. Nodes crash at any moment, also
// within a Save: a random prefix of the records that were not yet durable survives. They restart from their journal,
// which may begin earlier than the core asked by Keep. Nodes pause, disks slow down and hang, and clocks are skewed,
// drift and jump. A Byzantine node is any Core that the test supplies; [Silent], [Equivocate], [Replay] and [Tamper]
// wrap an honest one. The World keeps the guarantees of the library: it alters no payload and loses no durable record.
//
// More faults come on request, because a protocol must be designed to survive them. List their kinds in Limits.Kinds:
//
//   - FaultFull: a full disk. Every Append and every snapshot fails.
//   - FaultWipe and FaultRewind: a node returns with an empty disk, or with an older copy of its disk.
//   - FaultForeign: a node of another cluster answers under a known name. Node.Name puts two clusters on one network.
//   - FaultFar: a link of 1 MB/s with a round trip of 100 ms.
//   - FaultJump with a large Limits.MaxJump: a clock that is a year off.
//
// # A test
//
// A usual test has these steps:
//
//  1. Make a World for each seed (simtest.Seeds).
//  2. Add the nodes, and an Invariant for each property that must hold at every moment.
//  3. Start clients by After and Do.
//  4. Play a schedule from DrawSchedule. Play ends with every fault healed.
//  5. Wait by RunUntil for the progress that the protocol promises.
//
// When a seed fails, run it again with a [Trace] and look at the diagram.
//
// # Replay
//
// The whole run follows from Config.Seed: no map order, no global randomness, no real time. The same seed, the same
// calls and the same build give the same trace, byte for byte. The text of a violation contains the seed.
//
// Each link and each disk has its own random stream. A fault can therefore be removed from a schedule with little
// effect on the rest of the run. This lets package simtest shrink schedules.
//
// A World is not safe for concurrent use. The goroutine that runs it also calls the functions given to it.
package sim
