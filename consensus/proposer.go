package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// Proposer proposes commands exactly once for a caller that lives longer than a [Session]. It opens a session at the first
// command, and another one when the replicas have forgotten the first. Its methods are safe for concurrent use.
type Proposer struct {
	replica Replica
	session atomic.Pointer[Session] // nil until one is open
	opening chan struct{}           // full while a caller opens the session
}

// NewProposer makes a Proposer. It sends nothing yet.
func NewProposer(r Replica) *Proposer { return &Proposer{replica: r, opening: make(chan struct{}, 1)} }

// Propose is [Session.Propose]. ErrSessionExpired comes only with coterie.ErrUnknownOutcome.
func (p *Proposer) Propose(ctx context.Context, command []byte) ([]byte, error) {
	for {
		s, err := p.current(ctx)
		if err != nil {
			return nil, err
		}
		result, err := s.Propose(ctx, command)
		// Only an expired session justifies a new tag. After a lost answer, the same command under a new tag would be applied twice.
		if !errors.Is(err, ErrSessionExpired) {
			return result, err
		}
		p.session.CompareAndSwap(s, nil)
		// Suppose that a try is applied without an answer, and the session expires. A new session would apply the command again.
		if errors.Is(err, coterie.ErrUnknownOutcome) {
			return nil, err // an earlier try may have been applied: a new session would not know
		}
	}
}

// current returns the open session. Without one, the first caller opens a session and the others wait for it.
func (p *Proposer) current(ctx context.Context) (s *Session, err error) {
	if s = p.session.Load(); s != nil {
		return s, nil
	}
	select {
	case p.opening <- struct{}{}:
		defer func() { <-p.opening }()
	case <-ctx.Done():
		return nil, fmt.Errorf("consensus: open a session: %w", ctx.Err())
	}
	if s = p.session.Load(); s == nil {
		s, err = NewSession(ctx, p.replica)
		p.session.Store(s)
	}
	return s, err
}

// Close makes the replicas forget the open session. A later Propose opens another one.
func (p *Proposer) Close(ctx context.Context) error {
	if s := p.session.Swap(nil); s != nil {
		return s.Close(ctx)
	}
	return nil
}
