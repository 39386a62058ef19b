package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// isForeignCall reports whether a rejected message shows that another cluster lists this lone leader, see part.Conflict.
func (a *admission) isForeignCall(m *message) bool {
	calls := m.invites() || (m.onlyAddress() && len(m.confs) > 0)
	return calls && m.group != 0 && a.state.lead != nil && len(a.state.memberIDs()) == 1
}

// noteForeignCall begins or prolongs a conflict. The handshake in response lets the other cluster report it too.
func (a *admission) noteForeignCall(from coterie.NodeID, m *message) {
	if m.onlyAddress() && !a.peers.Has(from) { // a nominee with the caller's name keeps its address
		a.server.book.locateSender(a.state.now, &a.state.out, m)
	}
	call := part.Call{From: from, Ours: a.group(), Theirs: m.group, Timeout: a.state.cfg.ElectionTimeout}
	respond := a.conflict.Hear(a.state.now, call, a.hasData, &a.state.out)
	if respond {
		a.peers.Ask(from)
	}
}

// hasData reports whether the log may hold a user's commands or restored state.
func (a *admission) hasData() bool {
	if a.state.base.slot > 0 {
		return true
	}
	for i := uint64(1); i <= a.state.log.last(); i++ {
		if _, e := a.state.log.at(i); !e.Internal && a.setup.IsData(e.Command) {
			return true
		}
	}
	return false
}
