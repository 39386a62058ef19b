package raft

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// noteForeignCall takes a message of another cluster. If that cluster lists this lone voter, there is a part.Conflict.
func (c *Core) noteForeignCall(from coterie.NodeID, m *message) {
	listed := m.kind.leads()
	if m.kind == kindIntroduce {
		listed = m.members.has(c.state.cfg.ID)
	}
	if l := c.server.lead; !listed || l == nil || !l.peers.alone {
		return
	}
	a := &c.admission
	call := part.Call{From: from, Ours: c.state.folder.Group, Theirs: greeting.ID(m.group), Timeout: c.state.cfg.ElectionTimeout}
	if m.quiet {
		call.Timeout = max(call.Timeout, quietFactor*c.state.cfg.HeartbeatInterval)
	}
	respond := a.conflict.Hear(c.state.now, call, c.state.hasData, &c.state.out)
	if !respond {
		return
	}
	if m.kind == kindIntroduce {
		c.server.news.introduceSender(from, m.members)
	}
	a.peers.Ask(from)
}

// rejection implements questions. With a second voter, this node would ignore the calls, and accept writes.
func (a *admission) rejection() error { return a.conflict.Rejection() }

// hasData reports whether the log may hold a user's commands or restored state.
func (l *logState) hasData() bool {
	if l.log.start > 0 || l.base.index > 0 {
		return true
	}
	for i := uint64(1); i <= l.log.last(); i++ {
		if e := l.log.at(i); !e.Internal && l.cfg.setup.IsData(e.Command) {
			return true
		}
	}
	return false
}

// expireConflict ends a conflict whose calls have stopped, and lets the transport forget the callers.
func (a *admission) expireConflict() {
	for _, id := range a.conflict.Expire(a.state.now) {
		a.state.reportDeparture(id)
	}
}
