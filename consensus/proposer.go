package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/internal/replica"
)

// Proposer proposes commands and applies each exactly once. It waits for a leader, and retries across failovers. Keep one
// Proposer for the lifetime of the process. Its methods are safe for concurrent use.
//
// It opens a [Session] at the first command; see there for the limits and for proposals at a follower. It opens a new session
// after half of Config.SessionTTL without a successful command, which costs one more commit. The leader reports that TTL
// with each new session. If it does not, the Proposer assumes the default.
type Proposer struct {
	replica Replica
	session atomic.Pointer[timedSession] // nil until one is open
	opening chan struct{}                // full while a caller opens the session
}

// NewProposer makes a Proposer. It sends nothing yet.
func NewProposer(r Replica) *Proposer { return &Proposer{replica: r, opening: make(chan struct{}, 1)} }

// Propose replicates a command and returns its result. It retries until ctx is done, and has the errors of [Session.Propose].
//
// ErrSessionExpired comes only with coterie.ErrUnknownOutcome: a response was lost, and the session is gone. That takes an outage
// of half the TTL, a full session table, a restore, a clock jump or a lowered TTL. The next command gets a new session.
func (p *Proposer) Propose(ctx context.Context, command []byte) ([]byte, error) {
	for {
		s, err := p.current(ctx)
		if err != nil {
			return nil, err
		}
		sent := time.Now()
		result, err := s.propose(ctx, command)
		if err == nil {
			s.markUsed(sent)
		}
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

// current returns a fresh session. Without one, the first caller opens a session and the others wait for it.
// The replaced session is left to expire, because other callers may still retry their commands in it.
func (p *Proposer) current(ctx context.Context) (*timedSession, error) {
	if s := p.session.Load(); s.fresh() {
		return s, nil
	}
	select {
	case p.opening <- struct{}{}:
		defer func() { <-p.opening }()
	case <-ctx.Done():
		return nil, fmt.Errorf("consensus: open a session: %w", ctx.Err())
	}
	if s := p.session.Load(); s.fresh() {
		return s, nil
	}
	ctx, ttl := withTTLReport(ctx)
	sent := time.Now()
	opened, err := NewSession(ctx, p.replica)
	if err != nil {
		return nil, err
	}
	s := &timedSession{Session: opened, ttl: cmp.Or(ttl(), replica.DefaultSessionTTL), used: sent}
	p.session.Store(s)
	return s, nil
}

// Close ends the open session. A later Propose opens another one.
func (p *Proposer) Close(ctx context.Context) error {
	if s := p.session.Swap(nil); s != nil {
		return s.Close(ctx)
	}
	return nil
}

// timedSession is a Session that knows the earliest time at which it can expire.
type timedSession struct {
	*Session
	ttl time.Duration

	usedMu sync.Mutex
	used   time.Time // the replicas have seen the session at this time or later
}

// fresh reports whether a new command has half of the TTL left for its retries. A nil session is not fresh.
//
// Suppose that the session has expired, and a failover swallows the first try. The retry gets ErrSessionExpired.
// Nobody can then tell whether the first try was applied.
func (s *timedSession) fresh() bool {
	if s == nil {
		return false
	}
	s.usedMu.Lock()
	used := s.used
	s.usedMu.Unlock()
	return deadline.Elapsed(used, time.Now()) < s.ttl/2
}

func (s *timedSession) markUsed(at time.Time) {
	s.usedMu.Lock()
	defer s.usedMu.Unlock()
	if at.After(s.used) {
		s.used = at
	}
}
