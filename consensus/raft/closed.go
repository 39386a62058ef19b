package raft

import (
	"time"

	"github.com/coterie-go/coterie"
)

// orphanFactor is how much shorter the wait for the first campaign is once the leader's connection has closed.
const orphanFactor = 10

// Disconnected tells that the connection from another node has closed, which is how the system reports the end of a process
// within milliseconds. A follower then campaigns soon, and helps others to be elected. Only this wait is shorter: the election
// has the full time-out. If the leader answers reads by lease, the follower first waits until the lease has ended, because a
// closed connection does not prove that the leader is dead. A node that still hears the leader refuses its vote, so that a false
// alarm changes nothing.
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
