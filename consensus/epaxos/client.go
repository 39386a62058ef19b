package epaxos

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// Session proposes commands that are applied exactly once, and always learns their results. It proposes a command again if
// its Node has caught up by a snapshot. The replicas keep each result until that Node has it.
//
// A Session belongs to one Node and ends with it. It does not expire. It is safe for concurrent use.
type Session struct {
	node   *Node
	closed atomic.Bool
}

// NewSession opens a session. That costs no message.
func (n *Node) NewSession(ctx context.Context) (*Session, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rejection != nil {
		return nil, n.rejection
	}
	return &Session{node: n}, nil
}

// Propose is like [Node.Propose], but the outcome is unknown only if ctx is done or the node stops.
func (s *Session) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if s.closed.Load() {
		return nil, fmt.Errorf("epaxos: session: %w", coterie.ErrClosed)
	}
	return s.node.do(ctx, Command{Data: command, once: true})
}

// Close makes later calls of Propose fail. It never waits and returns nil. It has the signature of consensus.Session.Close.
func (s *Session) Close(context.Context) error {
	s.closed.Store(true)
	return nil
}
