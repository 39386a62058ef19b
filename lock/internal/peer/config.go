package peer

import (
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config has the fields that the Configs of all algorithms share.
type Config struct {
	ID        coterie.NodeID    // required, as are Peers and, to run a Node, Transport and Journal
	Peers     []coterie.NodeID  // all nodes, this one among them; at most 1024
	Transport coterie.Transport // not closed by the Node
	Journal   coterie.Journal   // not closed by the Node
	Resend    time.Duration     // silence before a message is repeated; default 100 ms
	MaxNames  int               // default 4096
	TryWait   time.Duration     // how long TryAcquire waits for the other peers; default 100 ms
	Log       *slog.Logger      // default slog.Default from Warn up
}

// MaxPeers is the largest number of nodes.
const MaxPeers = 1024

// maxResend keeps the longest pause between repeats, at most 16 times as long, within a Duration.
const maxResend = 1000 * time.Hour

// Prepare returns the Config with defaults and with sorted Peers, as a core needs it. The error begins with the name of
// the algorithm and names each wrong field.
func (c Config) Prepare(algorithm string) (Config, error) {
	v := valid.New(algorithm + ": Config.")
	n := len(c.Peers)
	c.Peers = slices.Sorted(slices.Values(c.Peers))
	v.Refuse(c.ID == "", "ID is required")
	v.Require(slices.Contains(c.Peers, c.ID), "Peers lacks %q, this node", c.ID)
	v.Refuse(n > MaxPeers, "Peers has %d nodes, over %d", n, MaxPeers)
	v.Refuse(len(slices.Compact(slices.Clone(c.Peers))) < n, "Peers names a node twice")
	v.Refuse(slices.Contains(c.Peers, ""), "Peers has an empty id")
	v.Refuse(c.Resend < 0 || c.Resend > maxResend, "Resend %v is not within 0 and %v", c.Resend, maxResend)
	v.Refuse(c.MaxNames < 0, "MaxNames %d is negative", c.MaxNames)
	v.Refuse(c.TryWait < 0, "TryWait %v is negative", c.TryWait)
	v.Unit("TryWait", c.TryWait)
	if c.Resend == 0 {
		c.Resend = 100 * time.Millisecond
	}
	if c.MaxNames == 0 {
		c.MaxNames = 4096
	}
	return c, v.Err()
}
