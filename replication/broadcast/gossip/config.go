package gossip

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/valid"
)

// Mode is how messages spread.
type Mode uint8

// The modes; the package comment compares them.
const (
	Push Mode = 1 + iota
	Pull
	PushPull
	Lazy
)

// String returns "push", "pull", "push-pull" or "lazy".
func (m Mode) String() string {
	switch m {
	case Push:
		return "push"
	case Pull:
		return "pull"
	case PushPull:
		return "push-pull"
	case Lazy:
		return "lazy"
	}
	return fmt.Sprintf("mode(%d)", uint8(m))
}

// Config describes a node. ID, Peers, Group and Mode are required, Seed is by NewCore, Transport is by Start.
type Config struct {
	ID    coterie.NodeID   // this node
	Peers []coterie.NodeID // the nodes to begin with, this one among them or not; Up and Down change them
	Mode  Mode             // the same on each node
	Seed  uint64           // seeds the random choices and names the incarnation; use a new seed for each; Start generates one for 0

	// Fanout is how many nodes are told or asked in a round; with Lazy, half the number of neighbours, and the same on
	// each node. Default 2.
	Fanout   int
	Interval time.Duration // the time between rounds; default 200 ms
	Interest int           // Push: told nodes that knew it already until a message is not told any more; default 3
	Graft    time.Duration // Lazy: how long to wait for a message that was announced; default 100 ms

	Keep       time.Duration // how long a message is kept for others; default 30 s
	MaxBytes   int           // how much is kept, the newest of it, each message counted 128 bytes longer; default 64 MiB or one message
	MaxMessage int           // bytes of one message that this node broadcasts; default 1 MiB
	Remember   int           // senders of which it is remembered what came, those heard of last; default 65,536

	Transport coterie.Transport // this node's transport; not closed by the Node
	// Handle gets each Delivered, on the goroutine of the host. It must not block, and must not call the Node. Its panic
	// stops the node. nil drops the messages.
	Handle func(Delivered)
	Log    *slog.Logger // default slog.Default from Warn up

	// Group names the group. The node rejects messages without this name, so a wrong address mixes no
	// messages into the group.
	Group string
	// UnsafeAcceptUnnamed permits an empty Group, and makes a named node accept unnamed nodes. Two groups
	// can then merge. It lets a running group get its name: deploy Group with this option on all nodes, then
	// deploy again without the option.
	UnsafeAcceptUnnamed bool
}

const (
	maxFanout   = 1024
	maxInterval = 1000 * time.Hour
	overhead    = 128
	maxChunk    = 1 << 18 // bytes of messages in one payload, unless one message is longer
	maxIDs      = 1 << 14 // the most ids of messages in one payload
)

func (c Config) withDefaults() Config {
	if c.Fanout == 0 {
		c.Fanout = 2
	}
	if c.Interval == 0 {
		c.Interval = 200 * time.Millisecond
	}
	if c.Interest == 0 {
		c.Interest = 3
	}
	if c.Graft == 0 {
		c.Graft = 100 * time.Millisecond
	}
	if c.Keep == 0 {
		c.Keep = 30 * time.Second
	}
	if c.MaxMessage == 0 {
		c.MaxMessage = 1 << 20
	}
	if c.MaxBytes == 0 {
		c.MaxBytes = max(64<<20, c.MaxMessage+overhead)
	}
	if c.Remember == 0 {
		c.Remember = 1 << 16
	}
	return c
}

func (c Config) validate() error {
	v := valid.New("gossip: Config.")
	v.Unit("Keep", c.Keep)
	v.Refuse(c.ID == "", "ID is required")
	v.Refuse(slices.Contains(c.Peers, ""), "Peers has an empty id")
	groupname.Require(v, c.Group, c.UnsafeAcceptUnnamed)
	v.Refuse(c.Mode < Push || c.Mode > Lazy, "Mode %d is none of Push, Pull, PushPull and Lazy", c.Mode)
	v.Refuse(c.Fanout < 0 || c.Fanout > maxFanout, "Fanout %d is not within 0 and %d", c.Fanout, maxFanout)
	for _, d := range []struct {
		name string
		d    time.Duration
	}{{"Interval", c.Interval}, {"Graft", c.Graft}, {"Keep", c.Keep}} {
		v.Refuse(d.d < 0 || d.d > maxInterval, "%s %v is not within 0 and %v", d.name, d.d, maxInterval)
	}
	for _, n := range []struct {
		name string
		n    int
	}{{"Interest", c.Interest}, {"MaxBytes", c.MaxBytes}, {"MaxMessage", c.MaxMessage}, {"Remember", c.Remember}} {
		v.Refuse(n.n < 0, "%s %d is negative", n.name, n.n)
	}
	if d := c.withDefaults(); c.MaxBytes > 0 && c.MaxBytes < d.MaxMessage+overhead {
		v.Fail("MaxBytes %d is less than one message of Config.MaxMessage", c.MaxBytes)
	}
	v.Refuse(c.Seed == 0, "Seed is 0")
	return v.Err()
}
