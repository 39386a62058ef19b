// Package explore visits every order of messages, calls, timers and crashes of a small run of any coterie.Core, and
// returns the shortest run that breaks an invariant.
//
// Use it for a few nodes, a few calls and one or two faults, where it replaces a second model in TLA+ or Promela: it runs
// the code itself. Use package transport/sim for long runs of large clusters, which it chooses at random.
//
//	result := explore.Run(t, explore.Model[bool]{
//		Nodes:   []coterie.NodeID{"a", "b", "c"},
//		New:     func(id coterie.NodeID, incarnation uint64) coterie.Core { return newCore(id) },
//		Calls:   []explore.Call{{Node: "a", Name: "request", Do: request}, {Node: "b", Name: "request", Do: request}},
//		Crashes: 1,
//		View:    func(core coterie.Core, before bool, events []any) bool { return core.(*Core).Holds() },
//		Always:  func(holds []bool) error { return atMostOne(holds) },
//	})
//	t.Log(result)
//
// # What a step is
//
// In one step a node takes one input: a message, its next call, its timer or a crash. It performs the effects as
// transport/host does, and takes its messages to itself at once. The run ends when no message, call or timer is left.
//
//   - A message is delivered at any later moment, in any order. Model.Repeats bounds how many messages arrive twice, and
//     Model.Losses how many never arrive.
//   - A crash falls between two inputs, or between any two effects of an input or a start. It keeps any prefix of a save,
//     also all or none of it. It loses the input, and the messages and events that have not left.
//   - The node starts again at once, because a node that is down acts like a silent one. Its journal returns the records
//     that the Core keeps, and any number of the newest records that Keep has released.
//   - Each node has its own time, which moves only when its timer fires. If Model.Timers is not 0, a message may also
//     arrive just before the timer of its receiver is due.
//
// # Finding a missing retry
//
// Set Model.Losses to 1, and let Model.Finally demand that all work is done. A run may have used up Model.Timers before
// the loss. So where Finally fails in such a model, the nodes take turns to fire their timers. The run is a
// violation if no timer is set, or if Finally still fails after Model.Retries rounds.
//
// # What "complete" proves
//
// A complete search proves the invariants for every run of the model. It takes four shortcuts:
//
//   - It computes the effect of an input on a node in a given state once, and then looks the effect up. So a state of the
//     run is a few numbers. No Core needs a Clone method: it is made again from its inputs.
//   - Without Finally, it leaves out a step if another step reaches the same states with more messages in flight.
//   - With Model.Symmetric, it leaves out runs that differ in the names of nodes only. It then checks each visited effect
//     and each combination of views under the other names.
//   - It takes two states of a node for equal if 128 bits of their SHA-256 hashes are equal.
//
// The hash covers the node's time and journal, and all that is reached from its Core. That includes the value behind an
// atomic.Pointer, whether a slice is nil, and which pointers, slices and maps share memory. Map order, spare capacity,
// loggers and a sync.Pool do not count. A Core is rejected if it holds an unsafe.Pointer, a sync.Map or a channel with
// values. The error names the field.
//
// The proof rests on these statements of the model's author. The search tests them on a sample of states only, and returns
// an error if it finds one false:
//
//   - The Core is deterministic, and has no state outside its fields. The order of a loop over a map decides nothing.
//   - The fields in Model.Ignore decide nothing. With Model.Times, the absolute time decides nothing.
//   - The variables that a func has captured decide nothing of their own. The printed Result names each field that holds
//     a func, unless Model.Ignore lists it.
//
// # Writing a model
//
//   - Each node gets one Tick at its start. If the protocol begins there, give it one Call that returns false.
//   - If a Core asks its user by an event, let a Call respond. The Call returns false until the question is open.
//   - Name each reused buffer in Model.Ignore. A buffer that keeps the last message multiplies the states.
//
// # Limits
//
// The number of states grows exponentially with calls, faults and timers. Begin with one call for each node. A search that
// reaches Model.MaxDepth, MaxStates or MaxBytes is incomplete, and proves nothing beyond that limit.
//
//   - Always sees the states between steps only.
//   - Finally sees the runs that end. If no run ends, that is an error. So is a state from which no run without faults ends
//     or satisfies Finally. A circle of messages that a run can leave is not an error.
//   - Timers fire on time. Calls and crashes take no time. A batch holds one input, or two messages.
//   - Messages leave in the order of Ready.Send. To let a crash lose an earlier message but not a later one, set Model.Losses.
//   - A model with Begin has no crash within the first starts.
//   - A message to a node that is missing from Model.Nodes is lost.
//   - The search copies payloads and records. It does not find a Core that overwrites them after their Ready.
//
// The same model gives the same counts and the same shortest run on every machine. The exception is a map whose keys are
// pointers that only their places in other maps tell apart: equal states may then count as several.
package explore
