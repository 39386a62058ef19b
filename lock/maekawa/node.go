package maekawa

import (
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

// Config describes a node. ID and Peers are required. Start also requires Transport and Journal.
type Config struct {
	ID        coterie.NodeID    // this node
	Peers     []coterie.NodeID  // all nodes, this one among them; at most 1024; the same everywhere
	Transport coterie.Transport // used by Start only; not closed by the Node
	Journal   coterie.Journal   // used by Start only; not closed by the Node; its records must outlive the process

	// Quorums are the arbiters of each peer. Any two quorums must share a node, and all nodes need the same Quorums. A
	// peer need not be in its own quorum. Default: Quorums(Peers).
	Quorums map[coterie.NodeID][]coterie.NodeID
	Resend  time.Duration // silence after which to ask again, at most twice as long; default 100 ms
	TryWait time.Duration // how long TryAcquire waits for the other peers; default 100 ms
	Log     *slog.Logger  // default slog.Default from Warn up

	// MaxNames is the number of names that this node may hold or ask for at once; default 4096. A request for one more
	// waits until this node has left another.
	MaxNames int
}

// common are the fields that all locks among peers have.
func (cfg Config) common() peer.Config {
	return peer.Config{
		ID: cfg.ID, Peers: cfg.Peers, Transport: cfg.Transport, Journal: cfg.Journal,
		Resend: cfg.Resend, MaxNames: cfg.MaxNames, TryWait: cfg.TryWait, Log: cfg.Log,
	}
}

// Node is a running Core and a lock.Locker: Acquire and TryAcquire of exclusive locks, Err, Close. A lease has no TTL: it
// is held until it is released or the Node ends. Its methods are safe for concurrent use.
type Node struct {
	*peer.Node[*Core]
}

// Start runs a node. The error names the wrong field of Config, or comes from the Journal.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	n, err := peer.Open("maekawa", core, cfg.common(), err)
	if err != nil {
		return nil, err
	}
	return &Node{n}, nil
}
