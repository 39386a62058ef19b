package leased

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/cleanup"
	"github.com/coterie-go/coterie/lock"
)

// session is a lease of the store and the locks that end with it.
type session struct {
	ttl   time.Duration
	lease *kv.Lease
	alive context.Context // ends with the lease, or with the Client
	over  context.CancelFunc
	meter *meter

	idleTimer *time.Timer // runs retireIfIdle; guarded by Client.mu
	retired   atomic.Bool // the session was alive until it ended for lack of use

	mu      sync.Mutex // guards the fields below
	expires time.Time
	held    map[*lock.Lease]struct{} // nil when it is over
	users   int                      // the calls and the background removals that use the session
	used    bool                     // a use has ended since the last check for idleness
}

// session returns the live session of a TTL, and opens it if there is none. The caller ends its use by done.
func (c *Client) session(ctx context.Context, ttl time.Duration) (*session, error) {
	for {
		c.mu.Lock()
		s, opening, closed := c.sessions[ttl], c.opening[ttl], c.closed
		if !closed && (s == nil || s.lease.Err() != nil) && opening == nil {
			opening = make(chan struct{})
			c.opening[ttl] = opening
			c.mu.Unlock()
			return c.open(ctx, ttl, opening)
		}
		if !closed && opening == nil {
			s.use() // under c.mu, so that retireIfIdle cannot come between
			c.mu.Unlock()
			return s, nil
		}
		c.mu.Unlock()
		if closed {
			return nil, errClosed
		}
		select {
		case <-opening:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// open makes the session of a TTL; others wait for it.
func (c *Client) open(ctx context.Context, ttl time.Duration, opening chan struct{}) (*session, error) {
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.opening, ttl)
		close(opening)
	}()
	s := &session{ttl: ttl, meter: &c.meter, held: map[*lock.Lease]struct{}{}, users: 1}
	s.alive, s.over = context.WithCancel(c.ctx)
	ended := func() {
		// A node that shuts down ends its leases on purpose.
		if lost := s.end(); lost > 0 && !errors.Is(s.lease.Err(), coterie.ErrClosed) {
			c.warn("leased: a lease has ended, so its locks are lost", s, "locks", lost, "err", s.lease.Err())
		}
	}
	lease, err := c.kv.KeepAlive(ctx, kv.LeaseConfig{TTL: ttl, Drift: c.cfg.Drift, Renewed: s.renewed, Ended: ended})
	if err != nil {
		s.over() // otherwise c.ctx keeps the context until Close
		return nil, err
	}
	s.lease = lease
	s.renewed(lease.Expires())
	c.mu.Lock()
	old, closed := c.sessions[ttl], c.closed
	if !closed {
		c.sessions[ttl] = s
		s.idleTimer = time.AfterFunc(idleTime, func() { c.retireIfIdle(s) })
	}
	c.mu.Unlock()
	if old != nil {
		c.start(func() { c.abandon(old) }) // it has ended, but its goroutine still runs
	}
	if closed {
		c.abandon(s)
		return nil, errClosed
	}
	return s, nil
}

// hold makes a lease that lasts as long as the session; nil if that has ended.
func (s *session) hold(cfg lock.LeaseConfig) *lock.Lease {
	if s.lease.Err() != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held == nil {
		return nil
	}
	cfg.Expires = s.expires
	l := lock.NewLease(cfg)
	s.held[l] = struct{}{}
	s.meter.acquired.Add(1)
	return l
}

// deleteTxn deletes a key if it belongs to the session. A store that has lost its data gives the same sequential keys
// to other sessions.
func (s *session) deleteTxn(key string) kv.Txn {
	own := kv.Compare{Key: key, Field: kv.FieldLease, Is: kv.Equal, Number: s.lease.ID()}
	return kv.Txn{If: []kv.Compare{own}, Then: []kv.Op{kv.Delete{Span: kv.Key(key)}}}
}

func (s *session) forget(l *lock.Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.held, l)
}

func (s *session) renewed(expires time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !expires.After(s.expires) {
		return
	}
	s.expires = expires
	for l := range s.held {
		l.Extend(expires)
	}
}

// end ends the locks of a session whose lease has ended. It returns the number of locks that their holders have lost.
func (s *session) end() (lost int) {
	wasAlive := s.alive.Err() == nil // otherwise Close has released the locks
	s.over()
	s.mu.Lock()
	defer s.mu.Unlock()
	if wasAlive {
		lost = len(s.held)
		s.meter.lost.Add(uint64(lost))
	}
	for l := range s.held {
		l.Lose()
	}
	s.held = nil
	return lost
}

// abandon ends a session and all that is held by it. If the store cannot be informed, the lease ends by itself.
func (c *Client) abandon(s *session) { _ = s.lease.Close(cleanup.Final(c.ctx)) }

// warn logs a failure of a session that no caller gets, rarely.
func (c *Client) warn(message string, s *session, args ...any) {
	if c.warnings.Due(message) {
		c.cfg.Log.With("ttl", s.ttl).Warn(message, args...)
	}
}
