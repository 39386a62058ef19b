package leased

import (
	"context"
	"errors"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/cleanup"
)

// idleTime is the time between two checks of a session. The session ends if it had no use between them.
// Callers may take each TTL from a deadline, and then no session is ever used again.
const idleTime = 10 * time.Second

// use keeps the session from retiring until the matching call of done. A held lock needs no such call.
func (s *session) use() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users++
}

func (s *session) done() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users--
	s.used = true
}

// startIn is start for work that uses a session. The caller still uses the session, so there is no gap between the two uses.
func (c *Client) startIn(s *session, f func()) {
	s.use()
	if !c.start(func() { defer s.done(); f() }) {
		s.done()
	}
}

// checkIdle reports whether nothing has needed the session since the last check.
func (s *session) checkIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	used := s.used || s.users > 0 || len(s.held) > 0
	s.used = false
	if s.held == nil {
		// The holders of a lost session have Config.Drift to stop. An early revocation would take that time from them.
		return !used && s.expiredInStore()
	}
	return !used
}

// retireIfIdle ends an idle session, or else sets the timer for the next check.
func (c *Client) retireIfIdle(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed: // Close ends the session
	case c.retiring[s]:
		c.wg.Go(func() { c.revoke(s) })
	case c.sessions[s.ttl] != s: // open ends the session
	case s.ttl == c.cfg.TTL: // one lease is cheap, and it saves the usual caller a command after each pause
	case !s.checkIdle():
		s.idleTimer.Reset(idleTime)
	default:
		delete(c.sessions, s.ttl)
		s.retired.Store(s.lease.Err() == nil)
		c.retiring[s] = true
		c.wg.Go(func() { c.revoke(s) })
	}
}

// revoke removes the lease of a retired session from the store. After a failure the next check or Close tries again,
// until the lease has expired by itself.
func (c *Client) revoke(s *session) {
	ctx, cancel := context.WithTimeout(cleanup.Final(c.ctx), closeTimeout)
	defer cancel()
	err := s.lease.Close(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil || errors.Is(err, kv.ErrNoLease) || s.expiredInStore() {
		delete(c.retiring, s)
		return
	}
	s.idleTimer.Reset(idleTime)
}

// expiredInStore reports whether the store has surely ended a lease that is no longer renewed. The caller holds s.mu.
func (s *session) expiredInStore() bool { return time.Since(s.expires) > s.ttl }
