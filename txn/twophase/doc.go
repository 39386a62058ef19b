// Package twophase commits a transaction on several nodes or on none: two-phase commit with presumed abort. The
// coordinator and the participants recover from a crash at any point.
//
// Use it when work on several resources must be atomic and each resource can prepare, as with PREPARE TRANSACTION. For
// PostgreSQL, MySQL and MariaDB, use [github.com/coterie-go/coterie/txn/twophase/sqltxn], which needs no Node within one
// process. For long work, see [github.com/coterie-go/coterie/txn/saga].
//
// Every [Node] can coordinate transactions, and its Config.Resource takes part in the transactions of any node. This code
// writes to two stores. Error checks are omitted:
//
//	shards := []coterie.NodeID{"orders", "stock"}
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	stores, nodes := map[coterie.NodeID]*mvcc.Store{}, map[coterie.NodeID]*twophase.Node{}
//	for _, id := range shards {
//		store, err := mvcc.Open(mvcc.Config{})
//		defer store.Close()
//		node, err := twophase.Start(twophase.Config{
//			ID: id, Peers: twophase.NewPeers(shards...), Transport: network.Join(id),
//			Journal: new(host.MemoryJournal), Resource: store,
//		})
//		defer node.Close()
//		stores[id], nodes[id] = store, node
//	}
//	err := nodes["orders"].RunVisible(ctx, shards, func(_ context.Context, id txn.ID) error {
//		for _, shard := range shards {
//			tx, err := stores[shard].Join(id)
//			err = tx.Put("order/7", []byte("lamp"))
//		}
//		return nil // an error aborts the transaction in all stores
//	})
//	err = stores["stock"].View(ctx, func(tx *mvcc.Tx) error {
//		value, ok := tx.Get("order/7")
//		fmt.Println(string(value), ok) // lamp true
//		return nil
//	})
//
// The code also imports [github.com/coterie-go/coterie], [github.com/coterie-go/coterie/transport],
// [github.com/coterie-go/coterie/transport/host], [github.com/coterie-go/coterie/txn] and
// [github.com/coterie-go/coterie/txn/mvcc]. It keeps everything in memory. In production, use
// [github.com/coterie-go/coterie/transport/tcp], and give each node and each store a
// [github.com/coterie-go/coterie/replication/wal.Log.Stream] as its Journal.
//
// # Tasks
//
//   - Commit, and wait until all participants have committed: [Coordinator.RunVisible]. A Node has all methods of
//     [Coordinator].
//   - Return as soon as the decision is durable: [Coordinator.Run], with the same arguments.
//   - Recognise an abort: test for [txn.ErrAborted] with [errors.Is]. An [AbortedError] names the node and the reason.
//   - Retry after a conflict: call Run again if the Err of the AbortedError is nil, as after a vote of No. Bound the tries.
//   - Do the work in another process: send it the [txn.ID] with your own request, and call [Node.Enlist] there.
//   - Read a consistent snapshot across stores: [Coordinator.RunTimed].
//   - List unfinished and in-doubt transactions: [Node.Status].
//   - Shut down gracefully: [Coordinator.Settle], then [Node.Close].
//
// # Your own resource
//
// Stage the work under its txn.ID, and implement [txn.Participant]. The methods must be idempotent and safe for
// concurrent use:
//
//   - Prepare(context.Context, txn.ID) (txn.Vote, error) makes the staged work durable and returns [txn.Yes], or returns
//     [txn.No]. For an unknown ID it returns the error [txn.ErrUnknown].
//   - Commit(context.Context, txn.ID) error applies the work. It returns nil if the work is already committed.
//   - Abort(context.Context, txn.ID) error discards the work. It returns nil for an unknown ID.
//
// If prepared work survives a crash, implement [txn.Recoverer] too.
//
// # Guarantees
//
//   - All participants that reach a decision reach the same one.
//   - Run returns nil only when the decision to commit is durable; every participant then commits eventually.
//   - RunVisible returns nil only when every participant has committed.
//   - Nodes with different names may share a resource; see [txn.Recoverer].
//   - A participant that voted yes never aborts unilaterally.
//   - A participant that restarts after the work of a transaction has begun votes No, because it may have lost part of
//     the work.
//   - Once every node is up, no participant stays in doubt and no lock stays held.
//   - A late message never touches another transaction, because an ID is used only once, even after crashes.
//
// # Fault model
//
// Nodes may crash at any moment and restart with their journal. Messages may be lost, duplicated, delayed and reordered.
// Byzantine nodes are not tolerated.
//
// A node that lost its journal must not restart under its old name, because it would report its earlier commits as
// aborted. Set Config.Peers to enforce that: the peers then ignore the node, and it stops with [coterie.ErrLostDisk]. If
// the lost journal had the only copy of a decision, participants stay in doubt. [Node.Status] lists their transactions.
//
// Never restore a single node from a copy of its journal. The peers detect the copy only if they have seen a later start
// of the node. With a copy from its last run, such as a volume snapshot, a transaction can commit on some nodes and abort
// on others.
//
// # Limits and costs
//
// Locks are held from the work to the decision, so avoid two-phase commit across organisations or for work that takes
// minutes. A saga holds no locks, but its intermediate steps are visible.
//
// A participant that voted yes blocks while its coordinator is down and no other participant knows the decision; [Core]
// describes one exception. Transactions with an unresponsive participant are throttled; see [Coordinator].
//
// For n participants the costs are:
//
//   - Before the work, Run asks each participant for its incarnation, to detect restarts. That takes one round trip and
//     2n messages, shared by transactions that begin at the same time. A Run without work skips this step.
//   - A commit takes 4n messages, one forced write at the coordinator, and one at each participant before its vote. Run
//     returns after the second message delay. Concurrent transactions share forced writes.
//   - A participant's end record and its acknowledgement wait up to 20 ms for the next forced write. The coordinator's
//     end record waits without a limit.
//   - A participant that votes read-only takes 2 messages and no forced write. The coordinator needs no forced write if
//     all vote read-only, or for an abort.
//
// # Papers
//
// Mohan, Lindsay and Obermarck, "Transaction Management in the R* Distributed Database Management System", ACM TODS
// 11(4), 1986. Section numbers in the comments refer to this paper. Cooperative termination is from Bernstein,
// Hadzilacos and Goodman, "Concurrency Control and Recovery in Database Systems", 1987, section 7.4.
package twophase
