// Package stream counts, alerts and derives views while events come in, and keeps its state across crashes.
//
// Use it in place of a map and a ticker, while the state fits the memory of one process. For larger streams, the module
// github.com/coterie-go/coterie/replication/stream/onbeam runs the same [Window] on Apache Beam.
//
//	revenue := stream.Window[Order, string, int]{
//		Assign: stream.Tumbling(time.Minute),
//		Time:   func(o Order) time.Time { return o.At },
//		Key:    func(o Order) string { return o.Shop },
//		Add:    func(cents int, o Order) int { return cents + o.Cents },
//		Wait:   10 * time.Second, // an order may come this much after a newer order
//	}
//	for pane, err := range revenue.Over(orders) {
//		fmt.Println(pane.Start, pane.Key, pane.Value, err)
//	}
//
// A [Window] and a [Pattern] are operators. They have no goroutine and no clock. Their time is the watermark: the newest
// time of the slowest source, less Wait. A join is a window over the result of [Merge].
//
// A [Task] runs operators over logs. Each batch of events becomes one record of a journal, with the positions, the
// changed state and the outputs. An operator behind another operator follows its watermark. The program examples/orders
// reads and writes a log of consensus/mq.
//
// # Guarantees
//
//   - Results do not depend on batches or restarts, and old events give the same results as live events.
//   - The pace of the sources changes only the order of Add, the order of outputs with one end, and the revisions before
//     the last. Idle is the exception: the events of a source that returns may be late.
//   - Each event is taken, late or refused: see [OperatorMetrics].
//   - After a crash at any point, each event has changed the state once.
//   - An output leaves after its record is durable. After a crash the Task sends the recorded output again, with its number.
//   - Damaged or foreign state is an error, and never an empty state.
//
// # Saved types
//
// Keys, values, outputs and the events of a Pattern may hold integers, floats, booleans, strings, structs, arrays, slices,
// maps and pointers. Unexported fields are saved too. A type with MarshalBinary and UnmarshalBinary is saved by these
// methods, unless it embeds another such type. A [time.Time] keeps its offset, but not the name of its zone.
// Two pointers to one value come back as two values. [Start] refuses interfaces, functions and channels.
//
// # Upgrades
//
// A new program may add operators, parts and sources, and fields at the end of a struct. A new operator sees only new events.
// Any other change of a saved type, or of the size of a window, gives [ErrMismatch]. Then choose a new name, and list the old
// name in [Config.Drop]. The Task cannot notice a changed function.
//
// Call [Task.Savepoint] before an upgrade. To go back, start the old program with an empty journal and [Config.From].
// When you delete the former journal, also remove its snapshot, which is the older TASK.checkpoint file.
// The numbers of the outputs go back too, and they may now stand for other values. So reset each receiver that drops repeats.
//
// # Limits and costs
//
//   - Times lie between the years 1900 and 2100.
//   - A key in an open window takes at most 64 bytes beside a small key and value. The window itself takes about 200 bytes.
//     A sliding window has this cost for each slide with an event, and a session for each gap.
//   - A sliding window stores an event once, but yields a pane for each key at each slide.
//   - A match takes time in proportion to the stored events of its key. With a final Not, so does each expiry.
//   - A batch saves each changed value whole. Keep values small.
//   - A snapshot of S bytes follows I bytes of journal, where I is the larger of S and [Config.SnapshotBytes]. So snapshots
//     add S/I to the written bytes. The Task pauses for a snapshot, and holds its S bytes in memory.
//   - Recovery reads one snapshot and the journal after it, so its time follows S+I. It computes no recorded batch again.
//     A million small keys take about 0.2 s in the benchmark of this package. See also [github.com/coterie-go/coterie/quorum/plan.Recovery].
//   - No other process takes over a Task, and tasks exchange data only through logs.
package stream
