// Package twophase commits a transaction on several nodes or on none: two-phase commit with presumed abort. Coordinator
// and participants recover from a crash at any point.
//
// Use it when work on several resources must become visible together and each resource can prepare (a database with
// PREPARE TRANSACTION, a store of this library). Do not use it across organisations or for work that takes minutes,
// because locks are held from the work to the decision. A participant that voted yes must wait while its coordinator is
// down and no other participant knows the decision. Package saga holds no locks, but others see the steps between.
//
// For PostgreSQL, MySQL and MariaDB, use [github.com/coterie-go/coterie/txn/twophase/sqltxn]. In one process it needs no Node.
//
// A [Node] has both roles: Run coordinates a transaction, and Config.Resource takes part in the transactions of any
// node.
//
// # Guarantees
//
//   - All participants that decide, decide alike.
//   - Run returns nil only when the decision to commit is durable; every participant then commits eventually.
//   - RunVisible returns nil only when every participant has committed.
//   - Nodes with different names may share a resource; see [txn.Recoverer].
//   - A participant that voted yes never aborts alone.
//   - A participant that restarts after the work of a transaction has begun votes No, because it may have lost a part
//     of the work. This needs a coordinator and a participant that both know incarnations; older nodes do not.
//   - Once every node is up, no participant stays in doubt and no lock stays held.
//   - A late message never touches another transaction, because an ID is used only once, even after crashes.
//
// While the coordinator is down, a participant that has not voted can end the transaction for the others. It can do so
// only if it has never been restarted. A read-only vote is not recorded, so after a crash the participant cannot know
// whether it gave one.
//
// # Commit times
//
// A resource that is a [txn.Timestamper] proposes a time with its vote. The transaction commits everywhere at the
// greatest proposal, also after crashes. Store.ReadAt of package txn/mvcc uses this time for a snapshot over several
// stores. The coordinator needs no clock. Messages and records with a time have format 2, so upgrade all nodes before
// a resource proposes times.
//
// # Costs
//
// Run asks each participant for its incarnation before the work begins. That takes one round trip and 2n messages,
// which transactions that begin at the same time share. A Run without work does not ask.
//
// A commit by n participants that vote yes takes 4n messages and these forced writes: one at the coordinator, and one
// at each participant before its vote. Run returns after the second message delay. The participant's record of the end,
// and its acknowledgement, wait up to 20 ms for the next forced write. The coordinator's record of the end waits until
// there is one. A participant that votes read-only forces nothing and takes 2 messages; if all do, the coordinator
// forces nothing either. An abort forces nothing at the coordinator. Transactions that run at the same time share
// forced writes.
//
// # A silent participant
//
// A call of Run takes one of the Config.MaxOpen places of each of its participants. A participant is silent when it has
// left a question for its incarnation or its vote unanswered for Config.PrepareTimeout. Until it answers, Run gives it
// a sixteenth of its places, at least one, and returns coterie.ErrOverloaded beyond them.
// The other places of its partners thus stay free. The limits:
//
//   - The earlier calls keep their places until they end: for about one more PrepareTimeout, plus the time of their work.
//   - Each coordinator counts alone, and for each silent participant. Sixteen such shares can fill a common partner.
//   - A coordinator forgets the silence after twice PrepareTimeout in which no call with the participant begins or ends.
//   - Run cannot see which participant delays the work. Give the work a deadline.
//   - [Core.Begin] has only the limit MaxOpen.
//
// # Fault model
//
// Nodes crash at any moment and return with their journal. Messages are lost, repeated, delayed and reordered. Byzantine
// nodes are not tolerated.
//
// A node that lost its journal must not return under its old name, because it would answer "aborted" for its former commits.
// Set Config.Peers to enforce that: the listed node then counts for nothing, and stops with coterie.ErrLostDisk. If the lost
// journal had the only copy of a decision, participants stay in doubt. [Node.Status] lists their transactions.
//
// Never restore one node from a copy of its journal. The peers recognise the copy only if they have met a later start of the
// node. A copy from its last run, such as the snapshot of a volume, can split a decision.
//
// # Papers
//
// Mohan, Lindsay and Obermarck, "Transaction Management in the R* Distributed Database Management System", ACM TODS
// 11(4), 1986. Section numbers in the comments refer to this paper. Cooperative termination is from Bernstein,
// Hadzilacos and Goodman, "Concurrency Control and Recovery in Database Systems", 1987, section 7.4.
package twophase
