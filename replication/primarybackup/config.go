package primarybackup

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
)

// Window bounds the writes that an Async primary may have acknowledged although they are not on every backup.
type Window struct {
	Records int           // default 1024
	Bytes   int           // the size of their commands; default 1 MiB
	Age     time.Duration // the age of the oldest such write at which writes begin to wait; default 1 s
}

// Config describes a node. ID is required, and Start also needs Transport, Journal, Snapshots and StateMachine. A Core
// ignores the fields that only Start uses.
type Config struct {
	ID coterie.NodeID // required; at most 255 bytes
	// Initial is the first view, with Epoch 0 or 1. Give each node the same one. A node that has a view
	// ignores it.
	Initial View

	Transport coterie.Transport // Start: required; not closed by the Node
	Journal   coterie.Journal   // Start: required; not closed by the Node
	// Snapshots is required by Start. The node removes the files in it that it has not written.
	Snapshots coterie.Snapshots
	// StateMachine is required by Start. One goroutine calls it. It may be a consensus.Checker and a
	// consensus.Settler.
	StateMachine coterie.StateMachine

	Master Master // Start: decides on views; without one they come by Node.Install alone
	// Group names this group at the Master. Only Start uses it. Give each node the same name. Default "".
	Group    string
	Detector coterie.Detector // Start: reports dead nodes; without one only an outdated primary is replaced
	// Manual keeps the node from asking for another view, so only Install changes the view. Start sets it if
	// there is no Master.
	Manual bool

	// Seed seeds the random identities that the node generates. Start generates it if it is 0.
	Seed   uint64
	Window Window // applies in the mode Async
	// Heartbeat is the time between the messages of an idle primary, and until lost messages are repeated.
	// Default 50 ms.
	Heartbeat time.Duration
	// FailoverWait is how long a candidate waits for backups to answer; later candidates begin so much later.
	// A backup that does not answer for 20 times as long, and for 20 heartbeats, counts as dead. Default
	// 250 ms.
	FailoverWait time.Duration

	// MaxCommandBytes limits one command. Start lowers it to just under 128 MiB, unless Transport carries
	// such a payload whole. The same holds for MaxMessageBytes and ChunkBytes. Default 4 MiB.
	MaxCommandBytes int
	MaxMessageBytes int // limits the commands in one message, beyond the first; default 1 MiB
	// MaxInflightBytes limits the unacknowledged bytes for each node. The window grows to it while the link
	// keeps up. Keep tcp.Config.QueueBytes twice as large, or a full queue drops messages, which are then
	// sent again. Default 8 MiB.
	MaxInflightBytes int
	// MaxPendingBytes limits the commands that wait or are not yet acknowledged; further commands get
	// ErrOverloaded. Default 64 MiB.
	MaxPendingBytes int
	MaxPending      int // Start: proposals and reads that wait; beyond it ErrOverloaded; default 65,536
	// MaxUnapplied limits the command bytes that are queued for the state machine. A backup accepts at most
	// twice as many. Default 16 MiB.
	MaxUnapplied int
	// RetainBytes limits the commands from before the last snapshot that stay in memory, for nodes that lag.
	// Default 16 MiB.
	RetainBytes int
	ChunkBytes  int // bytes of a snapshot in one message; default 256 KiB
	// SnapshotBytes is the size of the commands between two snapshots. It rises to the size of the last
	// snapshot. While a node is sent a snapshot, it is up to 4 times as much. Default 64 MiB; negative is
	// never.
	SnapshotBytes int

	Poll       time.Duration // Start: between two looks at the Master's view; default 1 s
	MasterWait time.Duration // Start: how long one call of the Master may take; default 5 s
	// Clock stamps the entries. Only Start uses it. A leap ahead of over 25 h applies after 15 minutes.
	// Default time.Now.
	Clock        func() time.Time
	Log          *slog.Logger  // Start: default slog.Default from Warn up
	CloseTimeout time.Duration // Start: how long Close tolerates one hung sync; default 10 s
}

func (c Config) withDefaults() Config {
	set := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	wait := func(v *time.Duration, d time.Duration) {
		if *v == 0 {
			*v = d
		}
	}
	set(&c.Window.Records, 1024)
	set(&c.Window.Bytes, 1<<20)
	wait(&c.Window.Age, time.Second)
	wait(&c.Heartbeat, 50*time.Millisecond)
	wait(&c.FailoverWait, 250*time.Millisecond)
	set(&c.MaxCommandBytes, 4<<20)
	set(&c.MaxMessageBytes, 1<<20)
	c.MaxInflightBytes = valid.Clamp(cmp.Or(c.MaxInflightBytes, 8<<20), 4)
	set(&c.MaxPendingBytes, 64<<20)
	set(&c.MaxPending, 1<<16)
	c.MaxUnapplied = valid.Clamp(cmp.Or(c.MaxUnapplied, 16<<20), 2)
	set(&c.RetainBytes, 16<<20)
	set(&c.ChunkBytes, 256<<10)
	set(&c.SnapshotBytes, 64<<20)
	wait(&c.Poll, time.Second)
	wait(&c.MasterWait, 5*time.Second)
	c.Log = notice.Log(c.Log)
	if c.Initial.Primary != "" {
		c.Initial = c.Initial.sorted()
		c.Initial.Epoch = max(c.Initial.Epoch, 1)
	}
	return c
}

func (c Config) spacing() compaction.Spacing {
	return compaction.Spacing{Bytes: int64(c.SnapshotBytes)}
}

func (c Config) validate() error {
	v := valid.New("primarybackup: Config.")
	v.Unit("FailoverWait", c.FailoverWait)
	v.Require(c.ID != "", "ID is required")
	v.Require(len(c.ID) <= 255, "ID has over 255 bytes")
	if c.Initial.Primary != "" {
		if err := c.Initial.Check(); err != nil {
			v.Fail("Initial: %w", err)
		}
		v.Require(c.Initial.Epoch <= 1, "Initial.Epoch is over 1")
	}
	for name, n := range map[string]int{
		"Window.Records": c.Window.Records, "Window.Bytes": c.Window.Bytes, "MaxCommandBytes": c.MaxCommandBytes,
		"MaxMessageBytes": c.MaxMessageBytes, "MaxInflightBytes": c.MaxInflightBytes, "MaxPendingBytes": c.MaxPendingBytes,
		"MaxPending": c.MaxPending, "MaxUnapplied": c.MaxUnapplied, "RetainBytes": c.RetainBytes, "ChunkBytes": c.ChunkBytes,
	} {
		v.Require(n >= 0, "%s is negative", name)
	}
	for name, n := range map[string]time.Duration{
		"Window.Age": c.Window.Age, "Heartbeat": c.Heartbeat, "FailoverWait": c.FailoverWait, "Poll": c.Poll,
		"MasterWait": c.MasterWait, "CloseTimeout": c.CloseTimeout,
	} {
		v.Require(n >= 0 && n <= 1000*time.Hour, "%s is negative or over 1000 h", name)
	}
	return v.Err()
}

// withinTransport lowers the sizes of messages that could not travel.
func (c Config) withinTransport() Config {
	if c.Transport != nil {
		c.MaxCommandBytes = fragment.Longest(c.Transport, c.MaxCommandBytes)
		c.MaxMessageBytes = fragment.Longest(c.Transport, c.MaxMessageBytes)
		c.ChunkBytes = fragment.Longest(c.Transport, c.ChunkBytes)
	}
	return c
}
