package consensus

import (
	"time"

	"github.com/coterie-go/coterie"
)

// Core is a consensus protocol: a coterie.Core by which nodes agree on one log of commands. Calls ask, events answer.
//
// These are its events. The second column lists the duties of a Core's owner. A [Driver] does all of it.
//
//	Committed    apply the entries, then call Applied
//	ReadAt       answer a read, once the state machine has applied the index
//	Rejected     tell the proposer or the reader
//	Installed    restore the state machine from a snapshot, then call Applied
//	Leader       nothing; it says who leads
//	Superseded   remove a file
//	ReadChunk    read a piece of a snapshot, then call ChunkRead      (SnapshotFiles does it)
//	WriteChunk   write a piece of a snapshot, then call ChunkWritten  (SnapshotFiles does it)
//	SnapshotDue  take a snapshot now, then call Compact; few protocols emit it
//	Done         tell the caller of a call that the protocol has beside those of Core
//	Appended     nothing; it says where the leader has put a proposal; not every protocol emits it
//	Upgraded     nothing; it allows new kinds of entries; not every protocol emits it
//
// A protocol can have more events, which its package lists. The owner may ignore them.
//
// A Core emits an event when everything that the event rests on is durable, possibly some calls later. The data of an event
// never changes.
//
// After its first Tick a Core emits Installed if its journal names a snapshot. Then it emits Committed from the next index
// on (from 1 without a snapshot), in order and without gaps, each index once per incarnation.
type Core interface {
	coterie.Core
	// Propose asks to append a command to the log. The id names the proposal: it is not 0, and not used twice in an
	// incarnation. The answer comes exactly once: Committed holds an entry with the id, or Rejected.
	Propose(now time.Time, id uint64, command []byte)
	// Read asks for a point in the log whose state is fit to answer a linearizable read that begins now. The rules for
	// ids are the same as for Propose. The answer comes exactly once: ReadAt or Rejected.
	Read(now time.Time, id uint64)
	// Applied says that the state machine has applied all through index. A core emits at most Config.MaxUnapplied bytes
	// of commands (or one command) beyond it.
	Applied(now time.Time, index uint64)
	// Compact says that the snapshot holds the state through index, which has been applied, and that its file is
	// durable. The core saves a record that names it and may then forget the log up to index. If it has one as new
	// already, this one is Superseded.
	//
	// There is one exception. After ChunkRead has reported an error for the core's newest snapshot, the driver writes a
	// replacement, possibly with the same index. The core accepts it, saves a record with the new name, and then supersedes
	// the old name. A core that refuses it gets further replacements for further errors, after growing pauses. The
	// Nodes of this library for Byzantine groups get no replacement: their cores bring about the next SnapshotDue.
	Compact(now time.Time, index uint64, snapshot Snapshot)
	// ChunkRead answers a ReadChunk. The data may be shorter than asked for only at the snapshot's end. A driver
	// reports a file that is damaged or gone by an error, at the latest for the last chunk.
	ChunkRead(now time.Time, id uint64, data []byte, err error)
	// ChunkWritten answers a WriteChunk. After an error nothing of the snapshot is left, and the core must write it
	// again from the beginning.
	ChunkWritten(now time.Time, id uint64, err error)
}

// Resumer is a Core that can be told of committed entries. It matters for a [Durable] state machine, which is ahead of the Core
// after a restart. Until the Core has emitted those entries again, the node can write no snapshot. So a majority stands still
// if its other member needs that snapshot before it can confirm the entries. A Core that needs no such confirmation, as in
// package paxos, can do without the method.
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
	Internal bool   // the protocol's own (a leader's first entry, a configuration): no command for the state machine
	Command  []byte
}

// Committed is an event: these entries are decided.
type Committed struct {
	Index   uint64  // the index of the first entry
	Entries []Entry // never changed, so that it may share the core's log
}

// ReadAt is an event, the answer to Read: a state that has applied Index may answer the read.
type ReadAt struct {
	ID    uint64
	Index uint64
}

// Rejected is an event, the other answer to Propose and Read. Err is a *coterie.NotLeaderError or
// coterie.ErrOverloaded if nothing was or will be done, coterie.ErrUnknownOutcome if a proposal may yet be committed.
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
// committed yet. A new leader can still replace it, and then the answer to the proposal is Rejected.
type Appended struct {
	ID    uint64 // the id that Propose got
	Index uint64
	Term  uint64
}

// Upgraded is an event: every member of the cluster can read the entries of this version of the library, and so can each
// later member. Until then the driver writes only entries that nodes of older versions can read. A Core emits Upgraded when
// the entry that says so is committed, and after the first Tick of each later incarnation.
type Upgraded struct {
	Version uint64 // the oldest version among the members; from 1
}

// Done is an event, the answer to a call of the protocol's own, a change of members for one: that which was given this
// id. See Driver.Call.
type Done struct {
	ID  uint64
	Err error
}

// SnapshotDue is an event: the driver must now capture the state after the entries emitted so far, regardless of the
// intervals in Config. A protocol whose nodes compare their snapshots, because they do not trust each other, emits it
// at the same index on each. If a snapshot is being written, none is captured, and Compact is not called for this one.
// The same holds if the newest snapshot has this index and is sound. After a failed snapshot the driver first ends its pause, and
// then captures the state of that time.
type SnapshotDue struct{}

// Superseded is an event: no durable record names this snapshot any more; its file may be removed. A driver keeps its only
// snapshot, and the last Installed snapshot, until a later snapshot has taken its place.
type Superseded struct {
	Name string
}

// ReadChunk is an event: read Limit bytes at Offset of the named snapshot and call ChunkRead.
type ReadChunk struct {
	ID     uint64 // names the answer
	Name   string
	Offset int64
	Limit  int
}

// WriteChunk is an event: append Data at Offset to the incoming snapshot, then call ChunkWritten. Offset 0 begins the
// snapshot again. The chunk that reaches Snapshot.Size ends it. Then the driver compares the checksum and makes the
// snapshot durable before it calls ChunkWritten.
type WriteChunk struct {
	ID       uint64 // names the answer
	Snapshot Snapshot
	Offset   int64
	Data     []byte
}
