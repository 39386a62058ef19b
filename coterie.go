package coterie

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// NodeID names a node forever. A restarted node keeps its NodeID. A node whose disk was wiped has forgotten its
// promises, so it needs a new NodeID unless its protocol notices the loss. A Raft node notices it and keeps its NodeID.
// "Lost disks in other groups" in docs/groups.md has the rule of each protocol.
type NodeID string

// Core is one node's part of a protocol: a deterministic, single-threaded state machine. It does no I/O, starts no
// goroutine and reads no clock. It takes randomness only from a seed in its Config. The same calls therefore have the
// same effects, byte for byte. A host (transport/host) or the simulator (transport/sim) calls it and performs its
// effects.
//
// A Core is not safe for concurrent use.
type Core interface {
	// Replay restores one record that this node saved. The host replays all records, oldest first, before any other
	// call. Replay has no effects. Nobody changes the record afterwards, and the core may keep it.
	Replay(record []byte) error
	// Step takes one message. Messages may be lost, repeated, delayed and reordered. After a restart this also holds
	// for messages from the node to itself. A malformed payload gives an error and changes nothing. Nobody changes the
	// payload afterwards, and the core may keep it.
	Step(now time.Time, from NodeID, payload []byte) error
	// Tick is called once after the last Replay, and then whenever the time Ready.Wake has come. It may come late, but
	// never early.
	Tick(now time.Time)
	// Ready ends a batch of calls and returns their effects since the last Ready. Encode messages and records here,
	// once for the whole batch.
	Ready() Ready
}

// Ready lists the effects of a batch in the order a host performs them: Early sends, Save, Keep, the other sends,
// Events. The core may reuse the slices at its next Ready. The bytes that the slices point to never change.
type Ready struct {
	Save   [][]byte   // make durable, in order, with one sync ...
	Keep   int        // ... then, if > 0, all but the newest Keep records may be deleted
	Send   []Envelope // leave when Save is durable; messages to the node itself come back to Step
	Events []any      // for the application, when Save is durable
	Wake   time.Time  // when to call Tick next; replaces the time of the previous Ready; zero is never
}

// Envelope is one message to one node. Its payload may be shared with other envelopes and with records.
type Envelope struct {
	To      NodeID
	Payload []byte
	Early   bool // may leave before Save is durable: its content does not depend on unsaved records
}

// Describer is implemented by a Core that can describe a payload or a record in text. Traces and diagrams use it.
type Describer interface {
	// Describe returns a short line, "AppendEntries term=2 prev=7/2 entries=3". It never fails: for a payload that it
	// cannot decode, the line says so.
	Describe(payload []byte) string
}

// Transport carries payloads between nodes, best effort: it may lose, delay, repeat and reorder them, but it never
// alters one. Every method is safe for concurrent use.
type Transport interface {
	// LocalID is the node that this transport sends from.
	LocalID() NodeID
	// Send queues one payload and never blocks. If the queue is full, the transport drops the message and counts the
	// loss. The transport keeps the payload, so nobody may change it afterwards. An error means that this Send can
	// never succeed: the peer is unknown, the payload is over the limit, or the transport is closed. A nil error does
	// not promise delivery.
	Send(to NodeID, payload []byte) error
	// Receive sets the handler for arriving payloads. With a nil handler, arriving payloads are lost. The handler must
	// not block and must not change the payload, but may keep it. Several goroutines may call the handler at once, but
	// the payloads of one peer come one at a time. After Receive(nil) or Close returns, no call of the old handler is
	// running. The handler must call neither.
	Receive(handle func(from NodeID, payload []byte))
	// Close releases what the transport holds and waits for its goroutines. Closing twice is harmless.
	Close() error
}

// Journal is a node's append-only log of records, which survives a crash. Only one goroutine at a time may call it.
//
// A Journal may also have these methods, which any goroutine may call. A node finds them by [As]:
//   - CheckPlace() error fails if the journal's directory has moved. The node then leaves the snapshots in that place alone.
//   - Verify(context.Context) error reads the files again, and returns their damage.
//   - Volatile() bool says that the journal is empty in each new process. The node then takes no empty journal for a lost disk.
//
// A wrapper that keeps its journal in a named field needs the method Unwrap() Journal. A node with snapshots rejects a wrapper
// that would lose CheckPlace.
type Journal interface {
	// Replay calls f with each record, oldest first, and stops at its first error. It comes before the first Append.
	// The function f may keep the record.
	Replay(f func(record []byte) error) error
	// Append makes the records durable, in order, before it returns. An error is final: every later Append fails too.
	// The records of the failed call may or may not be durable.
	Append(records ...[]byte) error
	// Keep permits the journal to delete all but the newest records, now or later. A later Replay starts at the oldest
	// of these records, or before it.
	Keep(newest int) error
	// Close releases the journal. Closing twice is harmless.
	Close() error
}

// Snapshots stores state that is too big for a journal: in a directory on disk, or in the simulator, under the same crash
// rules. The journal keeps only a snapshot's name, position and checksum. The snapshot is durable before that record is
// saved. Every method is safe for concurrent use.
type Snapshots interface {
	// Create starts a snapshot. The snapshot becomes durable and visible when Close of the writer returns nil, and not
	// before. Create replaces an existing snapshot of the same name.
	//
	// The writer may have the method Abort(), which discards the snapshot. A later Close must publish nothing.
	// A node finds Abort by [As], on io.WriteCloser. It closes a wrapper without Abort after the Abort of the inner writer.
	Create(name string) (io.WriteCloser, error)
	// Open reads a snapshot. If the snapshot does not exist, the error is fs.ErrNotExist. Only io.EOF itself ends the
	// content. Any other error of the reader is a failed read, even if it wraps io.EOF.
	//
	// The reader may be an io.Seeker. It may also have the method DropCache(), which makes the next reads come from the disk.
	// A node finds DropCache by [As], on io.ReadCloser.
	Open(name string) (io.ReadCloser, error)
	// Remove deletes a snapshot. It returns nil if the snapshot does not exist.
	Remove(name string) error
	// Names lists the snapshots, sorted.
	Names() ([]string, error)
}

// Entry is one committed command of a replicated log.
type Entry struct {
	Index   uint64    // position in the log, from 1
	Time    time.Time // the log's own clock, equal on every replica, never decreasing
	Command []byte    // nobody may change it
	// Unique is a number that no other entry has, even after the cluster was restored from a backup. Use it for ids. It
	// is 0 while any member of the cluster runs a version without Unique; use the Index then.
	Unique uint64
}

// StateMachine is the application that a Replica keeps equal on every node. One goroutine calls all its methods. Only
// the write function that Snapshot returned may run beside Apply. It works on the view that Snapshot froze.
//
// Its methods may call Status of the replica. They must not call Metrics or a method that takes a context, which may wait for them.
//
// A node restores its newest snapshot at its start, and applies the later entries again. So a machine must start with the same
// state on all nodes, usually empty. The node calls Snapshot before the first entry. If the same machine starts again on the
// same data, the node restores that initial state. It rejects such a machine if that state has over 1 MiB.
// The initial state is stored with the data, so a node on an emptied or other directory needs a new machine.
//
// A machine that keeps its state on a disk of its own needs the methods of
// [github.com/coterie-go/coterie/consensus.Durable]. Without them it would get these entries twice.
//
// During a deploy, Apply may get a command that only a newer version of your program knows:
//   - If Apply ignores the command, or returns an error as its result, the replica goes on and diverges.
//     Raft and Paxos report that if its result differs from the leader's result.
//   - If Apply panics with a [*FormatError], only this replica stops. It catches up after a restart with the newer version.
//   - Any other panic ends the process, even if its value wraps a FormatError.
//
// If a method calls runtime.Goexit, as testing.T.FailNow does, the node stops with an error.
//
// "Deploy a new command" in [github.com/coterie-go/coterie/consensus] has the steps that keep all replicas running and equal.
//
// A StateMachine may also have the method Deadline() time.Time, so that leases expire on an idle log. When the log's
// clock reaches the deadline, the leader proposes an empty entry. The zero time means no deadline.
// "Optional methods of a state machine" in [github.com/coterie-go/coterie/consensus] lists the others.
//
// A machine that wraps another one needs the method Unwrap() StateMachine. A node rejects a struct that has no Unwrap, and lacks
// an optional method of a machine in its fields. Return the inner machine if you pass commands, queries and snapshots on unchanged.
// Otherwise return nil, and write the optional methods that you need.
//
// That check sees fields, nested structs, and slices and maps of machines. It cannot see a machine in a closure, or behind a pointer
// to another type. If you combine several machines, your own optional methods must call each of them.
type StateMachine interface {
	// Apply executes one entry. It must be deterministic. Entries come in log order, each exactly once. The proposer
	// gets the result without a copy, and a session keeps it for retries. So never reuse or change a returned slice.
	Apply(Entry) (result []byte)
	// Query answers from the current state and changes nothing. The reader gets the error, and the result without a copy.
	// errors.Is also finds the error at a remote client; see consensus.Dial.
	Query(query []byte) (result []byte, err error)
	// Snapshot freezes the state and returns the function that writes it, which is called at most once. A nil function fails the snapshot.
	Snapshot() (write func(io.Writer) error, err error)
	// Restore replaces the state by a snapshot that the write function of Snapshot wrote.
	Restore(io.Reader) error
}

// Replica is one node of a replicated StateMachine. Every method is safe for concurrent use.
type Replica interface {
	// Propose replicates a command and returns what Apply returned for it. It returns one of these errors:
	//   - ErrNotLeader: the command was not applied. A *NotLeaderError may name the leader.
	//   - ErrOverloaded: the command was not applied. Retry later.
	//   - ErrUnknownOutcome: the command may have been applied, or may still be applied later.
	//   - ErrClosed: the replica is closed.
	Propose(ctx context.Context, command []byte) (result []byte, err error)
	// Read answers a query linearizably: it sees every Propose that had returned when Read was called.
	Read(ctx context.Context, query []byte) (result []byte, err error)
	// Status returns this node's current view of the cluster.
	Status() Status
	// Close stops the replica and waits for its goroutines. Closing twice is harmless.
	Close() error
}

// Status is a Replica's view of the cluster at one moment.
type Status struct {
	ID        NodeID `metric:"-"` // this node
	Leader    NodeID `metric:"-"` // the leader, as far as this node knows; empty if unknown, or if this node led and has stopped
	Term      uint64 `metric:"gauge" help:"The protocol's number of the leader: its term, ballot or view."`
	Committed uint64 `metric:"gauge" help:"The index of the newest entry that this node knows to be committed."`
	Applied   uint64 `metric:"gauge" help:"The index of the newest entry that the state machine of this node has applied."`
	// Cluster is the random identity of the cluster. It is 0 until this node knows it, and in protocols other than Raft and Paxos.
	Cluster uint64 `metric:"-"`
}

// Liveness is a failure detector's opinion of a node.
type Liveness uint8

// The opinions of a Detector, in the order in which trust is lost.
const (
	Alive   Liveness = iota // heard of in time
	Suspect                 // late; may be slow, cut off or dead
	Dead                    // taken for dead
)

// String returns "alive", "suspect" or "dead".
func (l Liveness) String() string {
	switch l {
	case Alive:
		return "alive"
	case Suspect:
		return "suspect"
	case Dead:
		return "dead"
	}
	return fmt.Sprintf("liveness(%d)", uint8(l))
}

// Detector reports which nodes seem to be alive. It may be wrong in both directions for a while.
type Detector interface {
	// Watch calls f with the current opinion of every known node, and then with every change. The calls come one at a
	// time, and f must not block. After cancel returns, f is not running and is not called again. The function f must
	// not call cancel.
	Watch(f func(NodeID, Liveness)) (cancel func())
}

// Errors that packages share. They come wrapped: test with errors.Is.
var (
	// ErrNotLeader is returned by a node that is not the leader. The node did nothing. Retry at the leader: a
	// *NotLeaderError names it if it is known.
	ErrNotLeader = errors.New("coterie: not the leader")
	// ErrOverloaded is returned when a queue or a limit is full. The operation was not done. Retry later, with backoff.
	ErrOverloaded = errors.New("coterie: overloaded")
	// ErrUnknownOutcome is returned when the operation may or may not have happened, or may still happen. Read the
	// state, or retry in a session that deduplicates commands. Such an error never matches ErrNotLeader, ErrOverloaded
	// or ErrTooLarge, even if its text says that the last try was rejected.
	ErrUnknownOutcome = errors.New("coterie: outcome unknown")
	// ErrClosed is returned by every object that has been closed.
	ErrClosed = errors.New("coterie: closed")
	// ErrTooLarge is returned when a command, value or message is over a limit. The operation was not done. The error
	// text states the size and the limit. Split the value, or raise the limit. Each package's own ErrTooLarge wraps
	// this one.
	ErrTooLarge = errors.New("too large")
	// ErrNotFound is returned when a key or a name does not exist. Each package's own ErrNotFound wraps this one.
	ErrNotFound = errors.New("not found")
	// ErrNoQuorum is returned when too few nodes answered.
	ErrNoQuorum = errors.New("coterie: no quorum")
	// ErrLostDisk is the reason why a node stops if a peer has met it with a later journal, and its protocol has no way
	// back. The node runs on an empty disk or on an older copy. Start it on its own directory, or replace it by a node with a new name.
	ErrLostDisk = errors.New("coterie: the node has lost its disk")
)

// NotLeaderError is an ErrNotLeader that may know the leader.
type NotLeaderError struct {
	Leader NodeID // where to retry; empty if unknown
}

// Error names the leader if it is known.
func (e *NotLeaderError) Error() string {
	if e.Leader == "" {
		return ErrNotLeader.Error() + ": no leader is known"
	}
	return fmt.Sprintf("%v: the leader is %s", ErrNotLeader, e.Leader)
}

// Is reports whether target is ErrNotLeader.
func (e *NotLeaderError) Is(target error) bool { return target == ErrNotLeader }

// FormatError is returned by a reader of a frame, segment, snapshot or value. Its format byte is newer than this
// version of the library knows. A [StateMachine] can use it for formats of its own.
type FormatError struct {
	What     string // the kind of data, "wal segment"
	Got, Max byte   // the format found and the newest one known
}

// Error states both formats. The data is from a newer version, is encrypted, or is damaged.
func (e *FormatError) Error() string {
	const sealed = 0xe5 // the first byte of encrypted data
	if e.Got == sealed {
		return fmt.Sprintf("coterie: %s has format %d, which marks the data of replication/sealed; open it with its keys", e.What, e.Got)
	}
	return fmt.Sprintf("coterie: %s has format %d; this version reads up to %d", e.What, e.Got, e.Max)
}
