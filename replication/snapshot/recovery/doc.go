// Package recovery lets deterministic Cores that keep their state in memory survive crashes, by checkpoints and logs.
//
// Use it for a computation over a fixed group of nodes, where a sync for each message costs too much and some work
// may be repeated. For a service that must answer while a node is down, use consensus/raft. For stores use
// replication/backup.
//
//	Method        cost for each message, beside the header     largest rollback
//	Pessimistic   a record, and a sync for its batch           none
//	SenderBased   a round trip before the next send            none at the others after one crash
//	Causal        steps with fewer than Faults+1 copies ride   none at the others after Faults crashes at once
//	              on it, and are acknowledged
//	Optimistic    a share of one record in each Interval       the lost Interval, and all steps that depend on it
//	Coordinated   none                                         to the newest cut that the crashed node has saved
//	Induced       at worst a checkpoint                        to the round of the crashed node's newest checkpoint
//	Independent   none                                         to the start (the domino effect)
//
// # Guarantees
//
// A step is one message, Tick or [Core.Input]. An orphan is a step that depends on a lost step. With every method, and
// after any number of crashes:
//
//   - Every orphan is rolled back once its node hears from the restarted node. [RolledBack] reports it.
//   - An event of the wrapped Core waits until no rollback can reach its step. It is emitted at most once. A crash
//     loses the node's waiting events.
//   - For the wrapped Core a recovery looks like a pause with lost messages. It must resend, as every Core must.
//
// # Limits
//
//   - There are at most 64 fixed members. A member that has lost its journal cannot return.
//   - The header has up to two numbers for each member. Each node sends its status to all others in every Interval.
//     Each restart or rollback adds up to 18 bytes to the status for good.
//   - A checkpoint is one record, so it must fit the journal. The wrapped Core's own records are discarded.
//   - With SenderBased and Causal, a restarted node waits for a response from every member. The copy of a step includes
//     its payload, unlike in the papers. Both methods also write their log in every Interval.
//   - A node pauses while it holds 32 checkpoints or [Config.MaxBytes] that a rollback may need.
//
// The terms follow Elnozahy, Alvisi, Wang and Johnson, "A survey of rollback-recovery protocols in message-passing
// systems", 2002.
package recovery
