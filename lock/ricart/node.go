package ricart

import (
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

var _ lock.Locker = (*Node)(nil)

// Config describes a node. ID and Peers are required. Start also requires Transport and Journal.
type Config struct {
	ID        coterie.NodeID    // this node
	Peers     []coterie.NodeID  // all nodes, this one among them; the same on each; at most 1024
	Transport coterie.Transport // this node's transport; not closed by the Node
	Journal   coterie.Journal   // a node that forgets its responses breaks the exclusion; not closed by the Node

	Resend   time.Duration // silence before a request is repeated; default 100 ms
	MaxNames int           // held or asked for by this node at a time, others are queued; default 4096
	TryWait  time.Duration // how long TryAcquire waits for the other peers; default 100 ms
	Log      *slog.Logger  // default slog.Default from Warn up

	// Keep makes a node keep the permissions of its peers until they ask for them. See the package comment.
	Keep bool
}

func (c Config) common() peer.Config {
	return peer.Config{
		ID: c.ID, Peers: c.Peers, Transport: c.Transport, Journal: c.Journal,
		Resend: c.Resend, MaxNames: c.MaxNames, TryWait: c.TryWait, Log: c.Log,
	}
}

// Node is a running Core and a lock.Locker of exclusive locks without a TTL. A name is held until it is released or the
// node ends. Its goroutines have ended when Close returns. Its methods are safe for concurrent use.
type Node struct {
	*peer.Node[*Core]
}

// Start runs a node until Close. The error names the wrong field of Config, or comes from the journal or from a record
// of another package.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	n, err := peer.Open("ricart", core, cfg.common(), err)
	if err != nil {
		return nil, err
	}
	return &Node{Node: n}, nil
}
