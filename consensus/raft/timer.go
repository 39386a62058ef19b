package raft

import "time"

// electionTimer holds the facts that decide when a node campaigns, and when it may vote against its leader.
type electionTimer struct {
	heard       instant // from the leader; soon after it no other node gets a vote (thesis §4.2.3)
	timeout     instant // this node's election time-out, drawn again at every change
	electionDue instant
	leaderFree  bool // the leader has said that it never answers reads by lease
	orphaned    bool // the connection from the last leader has closed; since then this node has heard no leader, nor given way
}

// resetTimeout draws a new election time-out (§5.2): between one and two of the configured one, and half of one more
// for every voter that is preferred to this node.
func (c *Core) resetTimeout() {
	et := c.cfg.ElectionTimeout
	c.timeout = et + time.Duration(c.rand.Uint64()%uint64(et))
	if me, ok := c.conf.Find(c.cfg.ID); ok {
		for i := range c.conf.Members {
			if m := &c.conf.Members[i]; m.Role == Voter && m.Priority > me.Priority {
				c.timeout += et / 2
			}
		}
	}
	c.electionDue = never
	if c.mayLead {
		c.electionDue = c.now + c.timeout
	}
}

// heardLeader notes a message of the leader. The wait for the next message begins again; in a quiet group it is long.
func (c *Core) heardLeader(quiet bool) {
	c.heard, c.orphaned = c.now, false
	if quiet {
		c.enterQuiet()
	} else {
		c.leaveQuiet()
	}
	if c.electionDue != never {
		c.electionDue = c.now + c.patience(c.timeout)
	}
}

// protectsLeader reports whether the node must not help to depose its leader: it has heard from it within the least election
// timeout (thesis §4.2.3), or leads itself. Lease reads rest on this, and nodes that come back do no harm by it.
func (c *Core) protectsLeader() bool {
	return c.lead != nil || c.now < c.heard+c.patience(c.cfg.ElectionTimeout)
}
