package leased

import (
	"context"
	"time"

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
		return !used && time.Since(s.expires) > s.ttl
	}
	return !used
}

// retireIfIdle ends an idle session, or else sets the timer for the next check.
func (c *Client) retireIfIdle(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed, c.sessions[s.ttl] != s: // Close or open ends the session
	case s.ttl == c.cfg.TTL: // one lease is cheap, and it saves the usual caller a command after each pause
	case !s.checkIdle():
		s.idleTimer.Reset(idleTime)
	default:
		delete(c.sessions, s.ttl)
		s.retired.Store(s.lease.Err() == nil)
		c.wg.Go(func() {
			ctx, cancel := context.WithTimeout(cleanup.Final(c.ctx), closeTimeout)
			defer cancel()
			_ = s.lease.Close(ctx) // without renewals the lease expires by itself
		})
	}
}
