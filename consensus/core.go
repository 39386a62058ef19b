package consensus

import (
	"time"

	"github.com/coterie-go/coterie"
)

// Core is a consensus protocol: a [coterie.Core] by which nodes agree on one log of commands. Its methods are asynchronous:
// their results arrive as events.
//
// These are its events. The second column lists the duties of a Core's owner. A [Driver] does all of it.
//
//	Committed    apply the entries, then call Applied
//	ReadAt       serve a read, once the state machine has applied the index
//	Rejected     tell the proposer or the reader
//	Installed    restore the state machine from a snapshot, then call Applied
//	Leader       nothing; it says who leads
//	Superseded   remove a file
//	ReadChunk    read a snapshot chunk, then call ChunkRead      (SnapshotFiles does it)
//	WriteChunk   write a snapshot chunk, then call ChunkWritten  (SnapshotFiles does it)
//	SnapshotDue  take a snapshot now, then call Compact; Raft and Paxos emit it only for an [Owner] with Snapshots
//	Done         complete a protocol-specific call, such as a membership change
//	Appended     nothing; it says where the leader has put a proposal; not every protocol emits it
//	Upgraded     nothing; it allows new kinds of entries; not every protocol emits it
//
// A protocol can have more events, which its package lists. The owner may ignore them.
//
// A Core emits an event when everything that the event depends on is durable, possibly some calls later. The data of an event
// never changes.
//
// After its first Tick a Core emits Installed if its journal names a snapshot. Then it emits Committed from the next index
// on (from 1 without a snapshot), in order and without gaps, each index once per incarnation.
type Core interface {
	coterie.Core
	// Propose requests that a command be appended to the log. The id must be nonzero and unique within an incarnation. Exactly one
	// event follows: a Committed that holds an entry with the id, or a Rejected.
	Propose(now time.Time, id uint64, command []byte)
	// Read requests the log index at which a linearizable read that begins now can be served. The rules for ids are the same as
	// for Propose. Exactly one event follows: ReadAt or Rejected.
	Read(now time.Time, id uint64)
	// Applied reports that the state machine has applied all entries through index. A core emits at most Config.MaxUnapplied bytes
	// of commands (or one command) beyond it.
	Applied(now time.Time, index uint64)
	// Compact reports that a durable snapshot holds the state through index, which has been applied. The core saves a record that
	// names the snapshot, and may then truncate the log up to index. If its current snapshot is at least as new, it emits
	// Superseded for the given one.
	//
	// There is one exception. After ChunkRead has reported an error for the core's newest snapshot, the driver writes a
	// replacement, possibly with the same index. The core accepts it, saves a record with the new name, and then supersedes
	// the old name. A core that rejects it gets further replacements for further errors, after growing pauses. The
	// Nodes of this library for Byzantine groups get no replacement: their cores trigger the next SnapshotDue.
	Compact(now time.Time, index uint64, snapshot Snapshot)
	// ChunkRead completes a ReadChunk. The data may be shorter than asked for only at the snapshot's end. A driver
	// reports a file that is damaged or gone by an error, at the latest for the last chunk.
	ChunkRead(now time.Time, id uint64, data []byte, err error)
	// ChunkWritten completes a WriteChunk. After an error nothing of the snapshot is left, and the core must write it
	// again from the beginning.
	ChunkWritten(now time.Time, id uint64, err error)
}

// Resumer is a Core that can be told which entries are committed. A [Durable] state machine needs that, because it is ahead of
// the Core after a restart. The node cannot write a snapshot until the Core has emitted those entries again. So the cluster
// stalls if the majority includes a member that needs that snapshot to acknowledge the entries. A Core that needs no such
// acknowledgement, as in package paxos, can omit the method.
type Resumer interface {
	// Resume says that an earlier incarnation has emitted the entries through index. If the log ends before index, Resume does nothing.
	Resume(now time.Time, index uint64)
}

// Snapshot names a snapshot of the state machine in the node's coterie.Snapshots.
type Snapshot struct {
	Name     string // the file's name, which this node never uses twice; equal content may have another name on another node
	Size     int64  // bytes
	Checksum uint64 // xxhash64 of the content
}

// Entry is one position of the log.
type Entry struct {
	ID       uint64 // the id given to Propose on this node; 0 if another node or incarnation proposed it
	Term     uint64 // the term, ballot or view it was first proposed in
	Internal bool   // a protocol entry, such as a leader's no-op or a configuration; the state machine does not see it
	Command  []byte
}

// Committed is an event: these entries are decided.
type Committed struct {
	Index   uint64  // the index of the first entry
	Entries []Entry // never changed, so that it may share the core's log
}

// ReadAt is an event, the result of Read: the read may be served once the state machine has applied Index.
type ReadAt struct {
	ID    uint64
	Index uint64
}

// Rejected is an event: a Propose or Read has failed. Err is a [*coterie.NotLeaderError] or [coterie.ErrOverloaded] if the
// request had no effect. It is [coterie.ErrUnknownOutcome] if the proposal may still be committed.
type Rejected struct {
	ID  uint64
	Err error
}

// Installed is an event: the state machine must be restored from the snapshot, which holds the state through Index.
// The entries up to Index that were not yet emitted never will be.
// Call Applied after the restore. Until then the node is not promoted, and no leader hands over to it.
type Installed struct {
	Index    uint64
	Snapshot Snapshot
}

// Leader is an event: the leader that this node knows of, or the term, has changed. ID is empty if none is known.
// Two leaders may have the same Term; see [Driver.Leadership] for a fencing token.
type Leader struct {
	ID   coterie.NodeID
	Term uint64
}

// Appended is an event: this node leads, and has put a proposal into its log at an index, in a term. The entry is not
// committed yet. A new leader can still replace it, and then the proposal ends with Rejected.
type Appended struct {
	ID    uint64 // the id that Propose got
	Index uint64
	Term  uint64
}

// Upgraded is an event: every member of the cluster can read all kinds of the driver's entries, and so can each later member.
// Until then the driver begins no epoch, and Entry.Unique is 0. A Core emits Upgraded when the entry that says so is committed,
// and after the first Tick of each later incarnation. Raft and Paxos emit it as soon as the cluster has its identity.
type Upgraded struct {
	Version uint64 // the oldest version among the members; from 1
}

// Done is an event: the protocol-specific call with this ID, such as a membership change, has completed. See [Driver.Call].
type Done struct {
	ID  uint64
	Err error
}

// SnapshotDue is an event: the driver must now capture the state after the entries emitted so far, regardless of the
// intervals in Config. A protocol whose nodes compare their snapshots, because they do not trust each other, emits it
// at the same index on each. If a snapshot is being written, none is captured, and Compact is not called for this one.
// The same holds if the newest snapshot has this index and is intact. After a failed snapshot the driver first backs off, and
// then captures the state of that time.
type SnapshotDue struct{}

// Superseded is an event: no durable record names this snapshot any more; its file may be removed. A driver keeps its only
// snapshot, and the last Installed snapshot, until a later snapshot has taken its place.
type Superseded struct {
	Name string
}

// ReadChunk is an event: read Limit bytes at Offset of the named snapshot and call ChunkRead.
type ReadChunk struct {
	ID     uint64 // the id to pass to ChunkRead
	Name   string
	Offset int64
	Limit  int
}

// WriteChunk is an event: append Data at Offset to the incoming snapshot, then call ChunkWritten. Offset 0 begins the
// snapshot again. The chunk that reaches Snapshot.Size ends it. Then the driver compares the checksum and makes the
// snapshot durable before it calls ChunkWritten.
//
// A leader of Raft or Paxos also stores its spool in this way: files with the log for a peer that catches up. ReadChunk and
// Superseded name those files too. After a restart, remove all files but the installed snapshot; see [SnapshotFiles.RemoveOthers].
type WriteChunk struct {
	ID       uint64 // the id to pass to ChunkWritten
	Snapshot Snapshot
	Offset   int64
	Data     []byte
}
