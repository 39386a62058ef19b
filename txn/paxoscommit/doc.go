// Package paxoscommit is for study: it commits a transaction on several nodes or on none, even while the coordinator is down.
//
// It cannot replace a lost acceptor, so a service takes txn/twophase, which has the same Run and the same txn.Participant.
// Paxos Commit needs more nodes and messages. In return, participants do not hold their locks until a coordinator returns.
//
// The vote of each participant is one instance of Paxos among 2F+1 acceptors. The transaction commits if every instance
// chooses "prepared". Any acceptor can close the open instances as "aborted". With F = 0 this is two-phase commit.
// One [Node] can be coordinator, participant and acceptor at once.
//
// # Guarantees
//
//   - All participants decide alike, through crashes, partitions, and lost, repeated or reordered messages.
//   - A participant decides if it reaches F+1 acceptors. The coordinator and all other nodes may be down.
//   - A participant that restarts after the work has begun makes the transaction abort, unless it had voted.
//   - A dead coordinator or a dead participant stops no transaction of other nodes: Config.MaxOpen counts for each participant.
//   - All participants that are a txn.Timestamper commit at one time.
//
// # Limits
//
// The acceptors are fixed. Nodes with different lists reject each other. An acceptor or a participant that lost its journal
// must not return under its old name. An acceptor that does so counts for nothing, and its Node stops with coterie.ErrLostDisk. The
// peers miss the loss at a participant, and a copy from a node's last run. A resource must not serve txn/twophase at the same time.
//
// A Node that only coordinates may return with an empty journal, but not with an older copy. It takes the epoch of its first IDs
// from the wall clock, which must be later than at its previous first start.
//
// Nodes reject a node of another group.
// Once a member has run as a Node, do not run it as a Core alone: its peers would not recognise it.
//
// A coordinator waits for a decision for ten minutes plus twice Config.PrepareTimeout, and then reports an unknown outcome.
// The acceptors keep the decision for a silent coordinator twice as long, so clock rates must differ by less than a
// factor of two.
//
// A decision stays until all participants have acknowledged it, because a silent participant may return in doubt.
// Each start of a coordinator leaves at most Config.MaxOpen aborts for such a participant, and then rejects its transactions.
// [Status] names the silent node. If it is gone for good, start a node under its name with an empty journal and no
// Resource. That node acknowledges the decisions. It must not be an acceptor or coordinate, and no Run may wait for its vote.
//
// Nodes may share a txn.Recoverer, if none of them coordinates the work of another one on it. At its start a node aborts only the
// transactions without a vote that it has coordinated. For the others no decision comes if their coordinator has died too, before any
// vote. The log names such a transaction: abort it by hand.
//
// An old message can cause a Commit or Abort of a finished transaction. The resource must ignore that call, as
// txn.Participant demands.
//
// A participant may reject a transaction if 65,536 others finished there during its work. [Node.Enlist] prevents that.
//
// # Costs
//
// A commit by N participants, the coordinator among them, takes (N+1)(F+3)-4 messages and N+F+1 forced writes.
// Acknowledgements and the records of the end follow within 20 ms each. A Run with work first asks the participants for
// their incarnations. Concurrent transactions share payloads and forced writes.
//
// Paper: Gray and Lamport, "Consensus on Transaction Commit", 2006. Here the coordinator sends Prepare instead of the
// leader. The number of messages is the same, and all participants prepare at once.
package paxoscommit
