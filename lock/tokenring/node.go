package tokenring

import (
	"context"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

// Node is a running peer: a lock.Locker. It owns its host's goroutine, which has ended when Close returns. Its methods
// are safe for concurrent use.
type Node struct {
	*peer.Node[*Core]
}

var _ lock.Locker = (*Node)(nil)

// Start runs a peer. The error names the wrong field of Config, or comes from the journal.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	n, err := peer.Open("tokenring", core, peer.Config(cfg), err)
	if err != nil {
		return nil, err
	}
	return &Node{Node: n}, nil
}

// Liveness passes a failure detector's opinion of a peer to the core; see Core.Liveness. It returns when the core has
// accepted the opinion. Errors: ctx.Err(), coterie.ErrClosed.
func (n *Node) Liveness(ctx context.Context, id coterie.NodeID, opinion coterie.Liveness) error {
	return n.Do(ctx, func(now time.Time, core *Core) { core.Liveness(now, id, opinion) })
}
