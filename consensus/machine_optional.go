package consensus

import "time"

// A coterie.StateMachine can have some of the methods below, and the method Deadline that its comment describes. The
// applying goroutine calls them, unless a comment says otherwise.

// Checker is a StateMachine that can reject a command before it reaches the log. The proposer gets the error of CheckCommand.
// Any goroutine may call that method.
//
// CheckCommand does not protect an old replica from a command that a newer version has admitted. Apply gets each committed command.
// If Apply skips an unknown command, the replica diverges; see [Upgrader], and "Replicas that differ" in the package comment.
//
// At a follower, the leader's verdict applies. If the follower's CheckCommand returns the same text, the proposer gets that error,
// so errors.Is and errors.As work there too, except at a witness.
// Through [Dial], only errors.Is works.
//
// The result must not depend on the state: in a Byzantine group each replica checks a command before it votes.
type Checker interface {
	CheckCommand(command []byte) error
}

// Settler is a StateMachine whose settings must be equal on every replica, and are therefore replicated through the log. Settle
// returns the command that gives all replicas this replica's settings, or nil if they already match. The leader proposes the
// command, provided that every member's library version supports Settler.
type Settler interface {
	Settle() (command []byte)
}

// SettleChecker is a Settler for Byzantine groups. CheckSettle returns an error for a command that would set other settings
// than this replica has, and nil for every other command. No correct replica votes for a rejected command, so one faulty
// replica cannot change the settings. Any goroutine may call CheckSettle, and its result must not depend on the state.
//
// A replica proposes its settings while all replicas run this version of the library, and a quorum has the same settings. It
// calls Settle once at its start, before the first entry, to compare them.
// Until the first such proposal, keep the settings equal on all replicas. Replicas with different settings do not work
// together, until all replicas have once run with equal settings, or that proposal is the first command of the log.
type SettleChecker interface {
	CheckSettle(command []byte) error
}

// Upgrader is a StateMachine whose Apply changes between versions of a program. A command switches the new rules on, so earlier
// entries replay by the earlier rules, and a node can be downgraded until all nodes are upgraded.
//
// Nodes announce Rules to each other. When all members have announced the same number, a node proposes the command of Upgrade.
// The command may be applied more than once. An old version need not be an Upgrader: the switch also waits for a member that
// announces nothing. A [Checker] may reject the command, to keep clients from sending it. In a Byzantine group it must accept the command.
//
// After the switch, the library does not reject an old version. So make Apply panic with a [*coterie.FormatError] at a switch to
// unknown rules, and make Restore reject a snapshot with such rules. The example does both. "Deploy a new command" in the package
// comment has the steps.
type Upgrader interface {
	// Rules returns the number of the newest rules that this version knows. It is positive and constant. Any goroutine may call it.
	Rules() int
	// Upgrade returns the command that switches these rules on, or nil if they are on.
	Upgrade() (command []byte)
}

// Kinded is a StateMachine that names the kind of its data. A node stores the kind beside its snapshots, and in a backup.
// It rejects a directory or backup of another kind. A state machine without this method is never rejected, and data without a
// kind is adopted.
//
// The stored kind is the file "kind-NAME" in [Config].Snapshots.
type Kinded interface {
	MachineKind() string // such as "kv"; at most 64 bytes; it never changes
}

// Setter is a StateMachine with settings that must be equal on every replica but cannot be replicated, such as a function's
// version. Nodes compare the settings in their handshake, and reject a peer with a different value. In a Byzantine group a
// replica rejects all requests while more than f replicas have a different value.
//
// A node also stores the settings beside its snapshots, in the file "settings". It does not start with other values, because
// its replay would give other results. To change a value:
//  1. Make the new version decide all earlier commands as the old version did. Let a later command switch the new rule on.
//  2. Stop all nodes, remove that file on each node, and start the new version.
//  3. Propose the command that switches the new rule on.
//
// kv.Config.ValidateVersion can also change without these steps.
type Setter interface {
	Settings() map[string]string // keyed by field name, such as "kv.Config.ValidateVersion"
}

// Restorable is a StateMachine that takes part in [Driver.Restore]. Implement it if the state machine issues numbers, such as
// revisions or fencing tokens, or is a [Settler]. Both methods must be deterministic.
type Restorable interface {
	// Empty reports whether a backup may replace the state.
	Empty() bool
	// Restored is called after a backup is restored, with the time of the log's clock. It must raise each counter by gap.
	// UnsafeRecover of Raft and Paxos also calls it, on the current state.
	Restored(now time.Time, gap uint64)
}

// Advancer is a small StateMachine that raises its counters in the backup itself, before [Driver.Restore] sends it.
// Unlike a new method Restored, that changes no rule of the log. So replicas of an earlier version may take part.
//
// UnsafeRecover also passes the current state through AdvanceSnapshot and Restore. If the machine is [Durable], a crash in that
// Restore loses the state of the node. Copy the database and the directory before a recovery, or implement [Restorable] instead.
type Advancer interface {
	// AdvanceSnapshot returns a snapshot whose counters are raised by gap. It must not use the state of the receiver.
	AdvanceSnapshot(snapshot []byte, gap uint64) ([]byte, error)
}

// Batcher is a StateMachine that writes several entries at once, or that can fail. A Driver and an Inline run it, as in
// packages raft and paxos. The Byzantine protocols, epaxos and the packages below replication reject it with [errors.ErrUnsupported].
//
// Apply collects the changes of a batch. Apply, Settle and the methods of [Restorable] must see the earlier changes in that batch.
// If Apply fails, for example on a disk, it keeps the error for EndBatch. Replicas cut the log into different batches,
// so no result may depend on the batches.
//
// The node always calls the function that Snapshot returns, perhaps with a writer that fails. That function can therefore release the frozen view.
type Batcher interface {
	// EndBatch ends the batch, which has the entries through an index and may be empty. Until it returns nil, no proposer gets a
	// result, and Query, Snapshot and Restore are not called. A call also follows each Restore.
	//
	// An error stops this replica, and [Driver.Err] returns it. The others continue. Report a bad command in Apply's result instead.
	//
	// The index counts as in coterie.Status, and never goes back. The receipt is nil unless the machine is [Durable].
	EndBatch(index uint64, receipt []byte) error
}

// Durable is a Batcher that keeps its state in a database of its own, so that the state can be larger than memory. The
// program examples/pebblekv has one, and package consensustest checks one.
//
// EndBatch must store the receipt under the key index, in one atomic write with the changes of the batch. It replaces a receipt
// with the same index, and it need not sync. A crash may roll back the newest batches, each of them whole. A receipt
// holds the index and the results of its batch, in about 10 bytes for each entry besides the result.
//
// The node then does the rest:
//   - At a start it skips Restore, and all entries through the last receipt. A [Session] still gets its stored results.
//   - It compacts its log only after SyncBatches, at the intervals in [Config].
//   - It calls Snapshot only for a peer that lacks the log, for a backup, and for [Driver.CompareStates].
//   - It repeats a Restore that a crash has interrupted, before it asks for anything but Receipts, EndBatch and SyncBatches.
//     So Restore need not be atomic. It must delete any state that is there, and must leave the receipts alone.
//   - It rejects the database of another node, and a database that is older than its compacted log. Keep the database and
//     the node's directory together, and replace both or none.
//
// A snapshot holds no receipts. Therefore nodes with and without a database can form one cluster, if their snapshots have one format.
// A node can start with an empty database on the directory of an in-memory machine. To switch back, wipe the node.
//
// Limits:
//   - A snapshot for a peer is a file on both nodes. So each disk needs room for a copy of the state, and for one more if two
//     peers need snapshots at different times. The file is removed when the log has advanced, and on the sender 30 to 60 s after the transfer.
//     Raft keeps it for a peer that has stopped in the middle, until that peer returns or is removed.
//   - The sender keeps the log behind that snapshot in files beside it: by default at most 1 GiB, or twice the snapshot.
//     From half of that bound on, the leader slows its writers until the peer has caught up.
//   - [Driver.Restore] holds the backup in memory.
type Durable interface {
	Batcher
	// Receipts returns the stored receipts, in the order of their indexes. The node calls it once, at its start.
	Receipts() ([][]byte, error)
	// SyncBatches makes all ended batches and the last Restore durable, and deletes the receipts with an index below release. It
	// may run concurrently with all other methods, and with itself. An error stops the replica.
	SyncBatches(release uint64) error
}
