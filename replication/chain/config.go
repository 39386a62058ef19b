package chain

import (
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config describes a node. ID is required; for Start also Transport, Journal, Snapshots and StateMachine.
type Config struct {
	ID coterie.NodeID // this node
	// View is the first configuration, the same on all its nodes. It counts for a node without a journal
	// only. A node that is to join later has none.
	View View

	// StateMachine is called by one goroutine at a time. It may have the methods of consensus.Checker,
	// consensus.Settler and consensus.Setter.
	StateMachine coterie.StateMachine
	Transport    coterie.Transport // this node's transport; not closed by the Node
	Journal      coterie.Journal   // not closed by the Node
	Snapshots    coterie.Snapshots // snapshots that the journal does not name are removed

	// CommandKey and QueryKey name the object that a command changes and a query asks for. A read then waits
	// only for updates of its own object. A command must change nothing of other objects, and a query must
	// see nothing of them; nil stands for all objects. Without these functions the state is one object. Leave
	// them out where any command may end expired data. They are called from several goroutines, and never
	// with an empty command, which counts as one of all objects. CommandKey also gets the command of a
	// consensus.Settler. They must not call the Node.
	CommandKey func(command []byte) []byte
	QueryKey   func(query []byte) []byte

	// Master decides on the configurations: a Replica of a Master. It must reach its leader, as the result of
	// consensus.Dial and a node that can forward do. A Replica that rejects commands while another one leads
	// gets no reports from this node, above all about a learner that has caught up. Without a Master, call
	// Configure.
	Master coterie.Replica
	Poll   time.Duration // how often the master is asked for a new view; default 250 ms
	// Join asks the master to add this node whenever the view lacks it. The node asks only if it reaches all
	// nodes of the chain.
	Join bool
	// Detector tells of nodes that are dead; the master is asked to remove them. It may be wrong: that costs
	// the node its place, and no update while an intact disk stays in the chain. With a Detector, the master
	// is also asked to remove a node that speaks but has not heard this node for three times Lease, and at
	// least 3 s.
	Detector coterie.Detector
	// RestartWait is how long after its start a node asks for no removal, unless it has met another node of
	// the chain. Its disk may be an older copy: see "Lost disks" in the package comment. Set it above the
	// time that all nodes need to start after an outage. A sole survivor that restarts takes no updates for
	// so long, unless you call [Remove]. Default 0: no wait.
	RestartWait time.Duration

	// Lease is how long a node may answer reads after it last asked the others whether the view still holds.
	// A node that was left out of a view can delay the next view for a quarter longer than that. No node's
	// monotonic clock may run a tenth faster or slower than time; see the package comment. Nodes exchange
	// their Lease, and the shortest one counts. Default 1 s.
	Lease     time.Duration
	Heartbeat time.Duration // between two beats, by which what was lost is found; default Lease / 10
	// MaxCommandBytes is the length of one command. Nodes exchange their limits, and the least one counts. It
	// must fit into the queue of the transport. Start lowers it to just under 128 MiB, unless Transport
	// carries such a payload whole. Default 1 MiB, or the space that MaxPendingBytes and MaxLogBytes leave.
	MaxCommandBytes int
	// MaxPendingBytes limits the proposed or forwarded commands that are not committed; further commands get
	// ErrOverloaded. Default 64 MiB.
	MaxPendingBytes int
	// SnapshotBytes is the size of the entries between two snapshots. It rises to the size of the last
	// snapshot, as far as MaxLogBytes has room. Default 64 MiB.
	SnapshotBytes int
	// MaxLogBytes bounds the entries behind the newest snapshot; beyond it updates wait. A node that joins
	// must receive a whole snapshot while no more than half of this is proposed, or it is sent the next
	// snapshot. Default 4 * SnapshotBytes, or four times the size of the last snapshot if that is more.
	MaxLogBytes int
	Seed        uint64 // seeds the random identities that the node generates; Start generates it if it is 0
	// Clock tells the wall time for Entry.Time, which never goes back even if the clock does. Default
	// time.Now, and for NewCore none: Entry.Time stands still. A leap ahead of more than 25 hours counts
	// after 15 minutes.
	Clock func() time.Time
	Log   *slog.Logger // default slog.Default from Warn up
}

// maxMessageBytes is the approximate limit of a record or a response with a run of entries.
const maxMessageBytes = 1 << 20

// The bytes of a snapshot in one message. A long message holds up other messages on a slow link, but a Fetch that names no chain
// has no field for the size. It always asks for namelessChunkBytes.
const (
	chunkBytes         = 64 << 10
	namelessChunkBytes = 512 << 10
)

// promise is how long a node that has granted a lease waits for its end: the lease, on a clock that may be faster.
func (c Config) promise() time.Duration { return c.Lease + c.Lease/4 }

// roomForOne is how long a command may be that finds room when no other one waits and no snapshot is due.
func (c Config) roomForOne() int {
	return min(c.MaxPendingBytes, c.MaxLogBytes-c.SnapshotBytes) - entryOverhead
}

// spacing returns the distance between snapshots. If the user has limited the log, the longest command must fit until a
// snapshot is due.
func (c Config) spacing(limited bool) compaction.Spacing {
	s := compaction.Spacing{Bytes: int64(c.SnapshotBytes)}
	if limited {
		s.Most = int64(max(c.SnapshotBytes, min(c.MaxLogBytes/4, c.MaxLogBytes-c.MaxCommandBytes-entryOverhead)))
	}
	return s
}

func (c Config) withDefaults() Config {
	if c.Lease == 0 {
		c.Lease = time.Second
	}
	if c.Heartbeat == 0 {
		c.Heartbeat = c.Lease / 10
	}
	if c.Poll == 0 {
		c.Poll = 250 * time.Millisecond
	}
	if c.MaxPendingBytes == 0 {
		c.MaxPendingBytes = 64 << 20
	}
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = 64 << 20
	}
	if c.MaxLogBytes == 0 {
		c.MaxLogBytes = 4 * c.SnapshotBytes
	}
	if c.MaxCommandBytes == 0 {
		c.MaxCommandBytes = min(1<<20, c.roomForOne())
	}
	c.Log = notice.Log(c.Log)
	return c
}

// validate joins the errors of a Config with its defaults.
func (c Config) validate() error {
	v := valid.New("chain: Config.")
	v.Require(c.ID != "" && len(c.ID) <= maxNodeID, "ID has %d bytes, not 1 to %d", len(c.ID), maxNodeID)
	if !c.View.Equal(View{}) {
		err := c.View.validate()
		v.Require(err == nil, "View: %v", err)
	}
	v.Require(c.Lease >= 10*time.Millisecond && c.Lease <= time.Hour, "Lease %v is not within 10 ms and 1 h", c.Lease)
	v.Require(c.Heartbeat > 0 && c.Heartbeat <= c.Lease/2, "Heartbeat %v is not within 0 and half of Lease", c.Heartbeat)
	v.Require(c.Poll > 0, "Poll %v is negative", c.Poll)
	v.Require(c.RestartWait >= 0, "RestartWait %v is negative", c.RestartWait)
	v.Unit("RestartWait", c.RestartWait)
	v.Require(c.MaxPendingBytes > 0, "MaxPendingBytes %d is negative", c.MaxPendingBytes)
	v.Require(c.SnapshotBytes > 0, "SnapshotBytes %d is negative", c.SnapshotBytes)
	v.Require(c.MaxLogBytes > c.SnapshotBytes, "MaxLogBytes %d is not more than SnapshotBytes", c.MaxLogBytes)
	v.Require(c.MaxCommandBytes > 0 && c.MaxCommandBytes <= c.roomForOne(),
		"MaxCommandBytes %d is not within 1 and %d, for which MaxPendingBytes, and MaxLogBytes beyond SnapshotBytes, have room",
		c.MaxCommandBytes, c.roomForOne())
	v.Require((c.CommandKey == nil) == (c.QueryKey == nil), "CommandKey and QueryKey go together")
	return v.Err()
}

// validateNode joins the errors of the fields that only Start needs.
func (c Config) validateNode() error {
	v := valid.New("chain: Config.")
	v.Require(c.StateMachine != nil, "StateMachine is required")
	v.Require(c.Transport != nil, "Transport is required")
	v.Require(c.Transport == nil || c.Transport.LocalID() == c.ID, "Transport is of another node than ID")
	v.Require(c.Journal != nil, "Journal is required")
	v.Require(c.Snapshots != nil, "Snapshots is required")
	v.Require(c.Detector == nil || c.Master != nil, "Detector is of no use without Master")
	v.Require(!c.Join || c.Master != nil, "Join is of no use without Master")
	return v.Err()
}
