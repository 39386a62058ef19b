package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// MemberLost is emitted by the leader when a member has not responded for two election timeouts. [PeerMetrics].Silent is then set,
// and [Metrics].Problem names the member. A minute later the leader logs a warning.
//
// The report ends with [MemberFound], with the member's removal, or with the leadership. The next leader reports the member again.
type MemberLost struct {
	ID coterie.NodeID
}

// MemberFound is emitted by the leader when a member responds again after [MemberLost].
type MemberFound struct {
	ID coterie.NodeID
}

// presence says whether a peer follows its leader. No decision of the protocol depends on it.
type presence struct {
	heard  instant      // the peer's last sign of life; at first, when it became a peer of this leader
	silent part.Silence // lasts from MemberLost to MemberFound
}

// noteFollower takes a message as a sign of life. A member with a lost disk sends no votes, but asks for slots.
// A poll is no such sign, because its sender does not hear the leader.
func (t *tracker) noteFollower(from coterie.NodeID, m *message) {
	if m.kind != kindAccepted && m.kind != kindLearn && m.kind != kindRead {
		return
	}
	p := t.find(from)
	if p == nil {
		return
	}
	p.presence.heard = t.state.now
	found := p.presence.silent.End()
	if found {
		t.state.out.Emit(MemberFound{ID: from})
	}
}

// watchPeers reports the members that have fallen silent.
func (t *tracker) watchPeers() {
	for _, p := range t.peers {
		overdue := p != t.self && t.state.now-p.presence.heard > part.SilentTimeouts*t.state.cfg.ElectionTimeout
		lost := overdue && p.presence.silent.Begin(t.state.now)
		if lost {
			t.state.out.Emit(MemberLost{ID: p.id})
		}
		p.presence.silent.Warn(t.state.now, "paxos", p.id, &t.state.out)
	}
}
