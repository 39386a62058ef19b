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
	if c.lead != nil {
		if p := c.lead.find(id); p != nil {
			p.presence.closed = true
		}
		return
	}
	if id == c.leader && id != "" {
		c.timer.lostLeader(c.now, c.cfg.ElectionTimeout)
	}
}

// meetRival prevents a split vote among the followers of a leader whose connections have closed. They all campaign at nearly
// the same time, and on a slow link their requests cross. So a node that has granted a pre-vote waits for a full time-out,
// unless it campaigns already and is the better candidate. It gives way only once, because the rival may be unable to win.
func (c *Core) meetRival(from coterie.NodeID, m *message, granted bool) {
	equal := m.index == c.log.last() && m.at == c.log.lastTerm()
	switch {
	case !c.timer.orphaned:
	case granted && (c.role == Follower || !equal || from < c.cfg.ID):
		c.timer.orphaned = false
		c.becomeFollower(c.term, "")
	case !granted && c.role == PreCandidate && !c.upToDate(m):
		// The rival may have refused this node's request, because it had not seen the connection close yet.
		c.send(from, &message{kind: kindVote, term: c.term + 1, pre: true, index: c.log.last(), at: c.log.lastTerm()})
	}
}
