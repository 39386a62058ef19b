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
// changed state and the outputs. The program examples/orders reads and writes a log of consensus/mq.
//
// In a Task, an operator behind another operator follows its watermark. It gets a revision as a further pane.
// The time of a pane is End.Add(-1), because End belongs to the next window. The time of a match is its End.
//
// # Windows that stay open
//
// An empty or silent source holds the watermark. [SourceMetrics.Holds] shows that source, and after a minute the log names it.
// Set [Window.Skip] to go on without it. Set [Window.Idle] instead if windows must also close while all sources are silent.
// An operator whose Time returns [Stamp.Processed] needs neither, because it follows the clock of its Task.
// If Processed only stands in for a missing time, return Processed.Add(-1), which starts no clock.
// A source also holds the watermark while a [FlatMap] drops all its events; see [Window.FollowDropped].
//
// # Wrong times
//
// One event far ahead can move the watermark, and make the following events late. A [Stamp.Logged] from a log prevents
// that. Without a log, set [Window.MaxAhead]. Otherwise the operator reports a leap of over 30 minutes that later events contradict:
//   - The report comes when the leap has made 100 more events late than have been in time.
//   - At the end of a loop ten more suffice, and for a wrong year equal numbers.
//   - The loop yields one error that is [ErrLate], and a Task logs a warning. With OnLate, that function gets the events instead.
//
// # Guarantees
//
//   - Results do not depend on batches or restarts. Old events give the same results as live events.
//   - The pace of the sources changes no final value, if the order of Add does not matter. It can change the revisions,
//     and the order of outputs with one end.
//   - These two rules exclude processing time, rejected events, Idle and Skip: the events of a source that returns may be late.
//     They also exclude events that are late because of [Window.FollowDropped].
//   - Each event is taken, late or rejected: see [OperatorMetrics].
//   - A producer's fast clock makes no event late that reaches the log within Wait. Without [Stamp.Logged], set [Window.MaxAhead].
//   - After a crash at any point, each event has changed the state once.
//   - An output leaves after its record is durable. After a crash the Task sends the recorded output again, with its number.
//   - After an error of [Sink.Send], the next start repeats only the outputs of the failed call.
//   - Damaged or foreign state is an error, and never an empty state.
//
// # Saved types
//
// Keys, values, outputs and the events of a Pattern may hold integers, floats, booleans, strings, structs, arrays, slices,
// maps and pointers. Unexported fields are saved too. A type with MarshalBinary and UnmarshalBinary is saved by these
// methods, unless it embeds another such type. A [time.Time] keeps its offset, but not the name of its zone.
// Two pointers to one value come back as two values. Keys, also in maps, must hold no pointer and no time.
// [Start] rejects other types, such as interfaces. Sliding windows and Revise copy their values by the same rules.
//
// # Upgrades
//
// A new program may add operators, parts and sources, and fields at the end of a struct. A new operator sees only new events.
// The old events of a new source are late.
//
// A [Sink] may change its type. Keep its name, so that its numbers go on. Close the old Task without an error first,
// because unsent outputs of the old type give [ErrMismatch]. A Sink with a new name counts from 1, so reset its receiver.
//
// Any other change of a saved type, or of the size of a window, gives [ErrMismatch]. Then choose a new name, and list the old
// name in [Config.Drop]. The Task cannot notice a changed function.
//
// # Going back
//
// Call [Task.Savepoint] before an upgrade. To go back to it, or to replace damaged state:
//  1. Stop the Task. Move its journal and its snapshots TASK.checkpoint.* away. Always move or copy these together.
//  2. Reset each receiver that drops repeats. The numbers of the outputs go back, and may now stand for other values.
//     For consensus/mq, use a new Producer, and expect repeats. This step also follows the restore of an older copy.
//  3. Start with an empty journal and [Config.From]. Without From, the Task reads its sources from the start.
//
// # Limits and costs
//
//   - Times lie between the years 1900 and 2100.
//   - A key in an open window takes at most 64 bytes beside a small key and value. The window itself takes about 200 bytes.
//     A session has this cost for each gap with an event.
//   - A sliding window adds an event to one slide, at that cost, but yields a pane for each key at each slide.
//     It also keeps a combined value for each slide, and three for each key.
//     If a value lists its events, the memory therefore grows with the square of the slides in a window.
//   - The time for a Pattern follows the number of events, also for one busy key.
//     With a Not, a match can also take time for each stored event of its key that the Not forbids.
//   - An event can take time in proportion to the number of sources.
//   - A batch saves each changed value whole, and replication/wal takes 1 GiB at most. For large values, lower [Config.Batch].
//   - After window values of 1 KiB or more, a batch gathers one event for each 256 bytes of them, up to [Config.Batch].
//     An output, [Task.Await], 10 s without an event, or an age of 10 minutes ends it earlier. [Metrics] follows the batches.
//   - Beyond these bounds, a growing value writes the square of its size. To count many distinct visitors, make the
//     visitor the key, and count the panes in a second window.
//   - A snapshot of S bytes follows I bytes of journal, where I is the larger of S and [Config.SnapshotBytes]. So snapshots
//     add S/I to the written bytes. The Task pauses for a snapshot, and builds it in memory, which can take several times S.
//   - Recovery reads one snapshot and the journal after it, so its time follows S+I. It computes no recorded batch again.
//     A million small keys take about 0.2 s in the benchmark of this package. See also [github.com/coterie-go/coterie/quorum/plan.Recovery].
//   - No other process takes over a Task, and tasks exchange data only through logs.
package stream
