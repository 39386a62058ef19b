package sqllock

import (
	"log/slog"

	"github.com/coterie-go/coterie/internal/backoff"
)

// seemsBlocked looks for a transaction that outlasts the previous lease. Its caller has a slot.
func (h *holder) seemsBlocked() bool {
	c := h.client
	if !c.cfg.Log.Enabled(c.statements, slog.LevelWarn) {
		return false
	}
	blocked, err := h.send(c.table.blocked)
	return blocked && err == nil // the next attempt reports an error of the database
}

// warnIfStillBlocked looks a second time, because the statement of a rival may have locked the row for a moment.
// Without the warning, nothing would show why a job runs nowhere.
func (h *holder) warnIfStillBlocked() {
	c := h.client
	if backoff.Sleep(c.statements, retries.Longest) != nil {
		return
	}
	s, err := c.budget.attempts.enter(c.statements, h.ttl)
	if err != nil {
		return
	}
	defer s.in.leave()
	if h.seemsBlocked() && c.blockedNames.Due(h.name) {
		c.cfg.Log.Warn("sqllock: a lease has expired, but an open transaction blocks the lock; end that transaction, or see Check", "name", h.name)
	}
}
