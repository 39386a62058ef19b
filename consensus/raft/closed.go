package raft

import (
	"time"

	"github.com/coterie-go/coterie"
)

// orphanFactor is how much shorter the wait for the first campaign is once the leader's connection has closed.
const orphanFactor = 10

// Disconnected tells the Core that a peer's connection has closed, which reveals a process exit within milliseconds. If the
// peer was the leader, a follower starts an election early, and may vote for others. The election itself keeps the full
// timeout.
//
// With lease reads the follower first waits for the lease to expire, because the leader may still be alive. A false alarm is
// harmless: nodes that still hear from the leader reject the vote request.
func (c *Core) Disconnected(now time.Time, id coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	if c.server.lead != nil {
		if p := c.server.lead.peers.find(id); p != nil {
			p.presence.disconnect()
		}
		return
	}
	if id == c.state.leader && id != "" {
		c.server.timer.lostLeader()
	}
}

// meetRival prevents a split vote among the followers of a leader whose connections have closed. They all campaign at nearly
// the same time, and on a slow link their requests cross. So a node that has granted a pre-vote waits for a full time-out,
// unless it campaigns already and is the better candidate. It gives way only once, because the rival may be unable to win.
func (s *server) meetRival(from coterie.NodeID, m *message, granted bool) {
	winsTie := s.state.role != Follower && m.position() == s.state.lastPosition() && s.state.cfg.ID < from
	switch {
	case !s.timer.orphaned:
	case granted && !winsTie:
		s.timer.endRace()
		s.becomeFollower(s.state.term, "")
	case !granted && s.state.role == PreCandidate && !s.upToDate(m):
		// The rival may have refused this node's request, because it had not seen the connection close yet.
		request := s.election.request()
		s.net.send(from, &request)
	}
}
