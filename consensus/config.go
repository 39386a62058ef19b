package consensus

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config holds the resources and limits of a Driver.
type Config struct {
	Transport    coterie.Transport    // required; names this node; not closed by the driver
	Journal      coterie.Journal      // required; not closed by the driver
	Snapshots    coterie.Snapshots    // required; snapshots that the journal does not name are removed; see Kinded and Setter
	StateMachine coterie.StateMachine // required; a panic of it ends the process

	// Forward is another transport between the same nodes, such as a second channel of a transport.Mux. Over it a node
	// that does not lead passes the requests of a Session on to the leader. The driver does not close it. Default none:
	// sessions then work only at the leader. StartNode makes a Forward if it opens the network, or if Transport is a
	// channel of a transport.Mux. Give a Forward to all nodes or to none.
	Forward coterie.Transport

	SnapshotBytes   int64 // bytes of log between two snapshots, see MachineConfig; default 64 MiB, negative is never
	SnapshotEntries int   // entries between two snapshots; default 0, only bytes count

	MaxPending      int // proposals and reads that wait for an answer; default 65,536; beyond it ErrOverloaded
	MaxPendingBytes int // bytes of them; default 64 MiB

	// The bounds of the table of sessions count when this node's driver proposes to open one: they travel in the log.
	// In a Byzantine group they count once all replicas run and a quorum has the same bounds.
	SessionTTL      time.Duration // how long a session may be idle, by the log's clock; default 1 h
	MaxSessions     int           // default 65,536; beyond it the one idle for longest is forgotten
	MaxSessionBytes int           // results kept for all sessions; default 64 MiB

	// Clock tells the wall time by which a leader stamps entries; default time.Now. It may be wrong. The log's clock never
	// goes back. If it is more than a second ahead of Clock, it goes on by the monotonic clock, a sixteenth slower, until
	// Clock has caught up.
	//
	// Clock may leap more than 25 hours ahead of the monotonic clock, or of the entries of a busy leader. The node then ignores
	// the leap for 15 minutes. So a mistake that is corrected in time ends no deadline. A true leap then also ages the entries
	// of those minutes. A node believes the time at which it starts.
	// In a test, advance Clock by at most a day at a time with a write after each step, or use testing/synctest.
	Clock func() time.Time
	// Check is the host's: it sees each message before the core does.
	Check func(from coterie.NodeID, payload []byte) error
	// Event sees each event of the core but Committed, ReadAt, Rejected, ReadChunk and WriteChunk, on the host's
	// goroutine: it must not block, and may not call Do or Close. It also sees Diverged and Matched.
	Event        func(now time.Time, event any)
	Log          *slog.Logger  // default silent
	CloseTimeout time.Duration // how long Close bears with one hung sync; default 10 s

	members *directory // set by StartNode, for a transport that uses addresses
}

func (c Config) withDefaults() Config {
	if c.MaxPending == 0 {
		c.MaxPending = 1 << 16
	}
	if c.MaxPendingBytes == 0 {
		c.MaxPendingBytes = 64 << 20
	}
	c.SessionTTL = cmp.Or(c.SessionTTL, replica.DefaultSessionTTL)
	c.MaxSessions = cmp.Or(c.MaxSessions, replica.DefaultMaxSessions)
	c.MaxSessionBytes = cmp.Or(c.MaxSessionBytes, replica.DefaultMaxSessionBytes)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	v := valid.New("consensus: Config.")
	v.Require(c.Transport != nil, "Transport is required")
	v.Require(c.Journal != nil, "Journal is required")
	v.Require(c.Snapshots != nil, "Snapshots is required")
	v.Require(c.StateMachine != nil, "StateMachine is required")
	v.Require(c.SnapshotEntries >= 0, "SnapshotEntries is negative")
	v.Require(c.MaxPending >= 0, "MaxPending is negative")
	v.Require(c.MaxPending <= 1<<24, "MaxPending is over 16,777,216")
	v.Require(c.MaxPendingBytes >= 0, "MaxPendingBytes is negative")
	v.Require(c.SessionTTL >= 0, "SessionTTL is negative")
	v.Require(c.MaxSessions >= 0, "MaxSessions is negative")
	v.Require(c.MaxSessionBytes >= 0, "MaxSessionBytes is negative")
	v.Require(c.CloseTimeout >= 0, "CloseTimeout is negative")
	return v.Err()
}

func (c Config) limits() limits {
	return limits{ttl: int64(c.SessionTTL), count: c.MaxSessions, bytes: c.MaxSessionBytes}
}
