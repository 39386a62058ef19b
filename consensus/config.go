package consensus

import (
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Config holds the resources and limits of a Driver.
type Config struct {
	Transport coterie.Transport // required; names this node; not closed by the driver
	Journal   coterie.Journal   // required; not closed by the driver
	// Snapshots is required. Snapshots that the journal does not name are removed. See Kinded and Setter.
	Snapshots    coterie.Snapshots
	StateMachine coterie.StateMachine // required; a panic in it crashes the process

	// Forward is a second transport between the same nodes, such as another channel of a transport.Mux.
	// Followers use it to forward session requests to the leader. The driver does not close it. Set it on all
	// nodes or on none.
	//
	// The Nodes of raft and paxos need none: they forward on any Transport. With your own Core and no
	// Forward, sessions work only on the leader; see also NodeConfig.Forward.
	//
	// With a Core of this library, a node drops the forwarded calls of another cluster, also if the Core has
	// a wrapper. That guard does not work in these cases:
	//   - The Core is your own, or its wrapper hides the optional methods on purpose; see [coterie.As].
	//   - You have given the Cores of both clusters the same seeds.
	//   - A call without a session comes within 9 bytes of the transport's payload limit.
	//
	// So let Forward reach only one cluster.
	Forward coterie.Transport

	// SnapshotBytes is the size of the log between two snapshots. An entry counts 64 bytes more than its
	// command. The value rises to the size of the last snapshot. Default 64 MiB; negative means never.
	SnapshotBytes   int64
	SnapshotEntries int // entries between two snapshots; default 0, only bytes count

	// MaxPending limits the pending proposals and reads; further calls get ErrOverloaded. Default 65,536.
	MaxPending      int
	MaxPendingBytes int // the limit on their total size; default 64 MiB

	// The session limits are replicated through the log. They take effect when this node proposes to open a
	// session. In a Byzantine group they take effect once all replicas run and a quorum has the same limits.
	SessionTTL      time.Duration // how long a session may be idle, by the log's clock; default 1 h
	MaxSessions     int           // default 65,536; beyond it the least recently used session is evicted
	MaxSessionBytes int           // the limit on the stored results of all sessions; default 64 MiB

	// Clock returns the wall time with which a leader stamps entries; default time.Now. It may be wrong. The
	// log's clock never goes back. If it is more than a second ahead of Clock, it follows the monotonic
	// clock, a sixteenth slower, until Clock has caught up. So after a fast clock is corrected, sessions and
	// leases expire late by at most a fifteenth of their TTL plus one second.
	//
	// Clock may jump more than 25 hours ahead of the monotonic clock, or of a busy leader's entries. The node
	// then ignores the jump for 15 minutes, so a mistake that is corrected in time expires nothing. A real
	// jump then also ages the entries of those minutes. A node trusts the time at which it starts. In a test,
	// advance Clock by at most a day at a time with a write after each step, or use testing/synctest.
	Clock func() time.Time
	// Check is passed to host.Config.Check: it sees each message before the core does. It also sees the
	// forwarded calls that share Transport, which begin with the byte 0xf6.
	Check func(from coterie.NodeID, payload []byte) error
	// Event receives each event of the core except Committed, ReadAt, Rejected, ReadChunk and WriteChunk. It
	// also receives Diverged and Matched. The calls come one at a time, in order. The node waits for each, so
	// Event must not block. It may call Status and DriverMetrics. It must not call Metrics or a method that
	// takes a context, because they wait for the node. When a leader stops, its last Leader event names its
	// successor, or has no ID.
	//
	// Close waits at most a second for a call, so you may call Close under a lock that Event takes.
	// A longer call and the remaining events go on, in order, after Close has returned.
	Event        func(now time.Time, event any)
	Log          *slog.Logger  // default slog.Default from Warn up
	CloseTimeout time.Duration // how long Close waits for a hung sync; default 10 s

	alone    bool         // NodeConfig.Alone
	builtin  bool         // NodeConfig.Builtin
	ownFiles bool         // StartNode has opened Snapshots
	members  *addressBook // set by StartNode, for a transport that uses addresses

	side    coterie.Transport              // the side of a channel, on which release 7 forwards; may be nil
	observe func(event any)                // NodeConfig.Observe
	follow  func(now time.Time, event any) // gives the events to members; nil without members
}

func (c Config) withDefaults() Config {
	if c.SnapshotEntries == 0 && c.SnapshotBytes >= 0 {
		c.SnapshotEntries = disk.LogEntries(c.Journal)
	}
	if c.MaxPending == 0 {
		c.MaxPending = 1 << 16
	}
	if c.MaxPendingBytes == 0 {
		c.MaxPendingBytes = 64 << 20
	}
	c.SessionTTL, c.MaxSessions, c.MaxSessionBytes = replica.SessionLimits(c.SessionTTL, c.MaxSessions, c.MaxSessionBytes)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	c.Log = notice.Log(c.Log)
	return c
}

func (c Config) validate() error {
	v := valid.New("consensus: Config.")
	v.Require(c.Transport != nil, "Transport is required")
	if err := seam.CheckSignatures[transport.PeerWatcher](c.Transport); err != nil {
		v.Fail("Transport: %w", err)
	}
	v.Require(c.Journal != nil, "Journal is required")
	v.Require(c.Snapshots != nil, "Snapshots is required")
	v.Require(c.StateMachine != nil, "StateMachine is required")
	v.Require(c.SnapshotEntries >= 0, "SnapshotEntries is negative")
	v.Require(c.MaxPending >= 0, "MaxPending is negative")
	v.Require(c.MaxPending <= 1<<24, "MaxPending is over 16,777,216")
	v.Require(c.MaxPendingBytes >= 0, "MaxPendingBytes is negative")
	v.Require(c.SessionTTL >= 0, "SessionTTL is negative")
	v.Unit("SessionTTL", c.SessionTTL)
	v.Require(c.MaxSessions >= 0, "MaxSessions is negative")
	v.Require(c.MaxSessionBytes >= 0, "MaxSessionBytes is negative")
	v.Require(c.CloseTimeout >= 0, "CloseTimeout is negative")
	return v.Err()
}

func (c Config) limits() limits {
	return limits{ttl: int64(c.SessionTTL), count: c.MaxSessions, bytes: c.MaxSessionBytes}
}
