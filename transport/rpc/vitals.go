package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	// maxSilence is how long a server may take to connect or to answer a ping, before others replace it. It is far below
	// DialTimeout and IdleTimeout, because a wrong verdict ends no call.
	maxSilence = time.Second
	// checkEvery is the time between two looks at the members.
	checkEvery = maxSilence / 4
	// maxTimeouts is the number of calls in a row that reach their deadline before a server counts as hung.
	maxTimeouts = 5
	// maxBreaks is the number of short connections in a row after which a server counts as down.
	maxBreaks = 3
)

// vitals says whether a member answers. Each attempt to connect resets it.
type vitals struct {
	attempted time.Time // when that attempt ended
	dialing   time.Time // since when the member lacks a connection, if no attempt has ended since; otherwise zero
	slow      bool      // that was maxSilence ago
	hung      bool      // timeouts has reached maxTimeouts
	pinged    bool      // a ping waits for its response
	checks    int       // since that ping; counted and not timed, so that a pause of this process is no silence
	calls     uint64    // that had begun at the last ping
}

func (m *member) answers() bool {
	return m.dialErr == nil && m.breaks < maxBreaks && !m.slow && !m.hung && !m.silent.Load()
}

// countTimeout notes the outcome of a call. A cancellation and a rejection say nothing about the handlers.
func (m *member) countTimeout(err error) {
	switch {
	case err == nil:
	case errors.Is(err, context.DeadlineExceeded):
		m.timeouts.Add(1)
		return
	case errors.Is(err, context.Canceled), errors.Is(err, coterie.ErrOverloaded):
		return
	}
	if m.timeouts.Load() != 0 {
		m.timeouts.Store(0)
	}
}

// monitor checks the members until the Client is closed. So the calls need no timers for that.
func (p *pool) monitor() {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			if !p.checkMembers() {
				continue
			}
		case <-p.alarm.C:
		case <-p.core.ctx.Done():
			return
		}
		p.update(func() {})
	}
}

// checkMembers reports whether a member has begun or ceased to answer. It asks for a new list while no member answers.
func (p *pool) checkMembers() (changed bool) {
	var fallen []*member
	served := false
	p.mu.Lock()
	for _, m := range *p.members.Load() {
		answered, wasSilent := m.answers(), m.silent.Load()
		m.slow = !m.dialing.IsZero() && time.Since(m.dialing) >= maxSilence
		m.hung = m.timeouts.Load() >= maxTimeouts
		conn := m.link.small.live.Load()
		if conn != nil && m.dialing.IsZero() && time.Since(m.attempted) > maxRedial {
			m.breaks = 0
		}
		if conn != nil && m.isSilent(conn) != wasSilent {
			m.silent.Store(!wasSilent)
			m.setHealthy(wasSilent)
			changed = true
		}
		if changed = changed || answered != m.answers(); answered && (m.hung || m.silent.Load()) {
			fallen = append(fallen, m)
		}
		served = served || m.answers()
	}
	p.mu.Unlock()
	if !served {
		nudge(p.refresh)
	}
	for _, m := range fallen {
		if m.link.notice.Due("answer") {
			p.core.cfg.Log.Warn("rpc: server is connected and does not answer",
				"node", p.core.cfg.ID, "peer", m.id, "address", m.core.cfg.Addr)
		}
	}
	return changed
}

// isSilent pings a quiet connection on which a new call waits or has timed out. It reports whether the response is overdue.
// The ping tells a dead host from a slow handler.
func (m *member) isSilent(conn *clientConn) bool {
	switch {
	case conn.pulse.heardSinceCheck.Swap(false):
		m.pinged, m.checks = false, 0
	case m.pinged:
		m.checks++
	case m.users.Load() > 0 || m.timeouts.Load() > 0:
		if calls := conn.begun() + m.link.large.live.Load().begun(); calls != m.calls {
			m.calls, m.pinged = calls, true
			conn.out.pushNote(kindPing, note{})
		}
	}
	return m.checks >= int(maxSilence/checkEvery)
}

// begun returns the number of calls that have begun on a connection, which may be nil.
func (c *clientConn) begun() uint64 {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.next
}
