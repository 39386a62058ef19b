package raft

import "time"

// nodeClock converts between the caller's time and instants.
type nodeClock struct {
	started bool      // the Core has had its first input
	origin  time.Time // the time of the first input, which is instant 0
}

func (c *nodeClock) instant(t time.Time) instant { return t.Sub(c.origin) }
func (c *nodeClock) time(at instant) time.Time   { return c.origin.Add(at) }

// electionTimer decides when a node campaigns, and when it may vote against its leader. due is never on a leader, and on a node
// that must not lead.
type electionTimer struct {
	quietMode
	due        instant // the time of the next campaign
	timeout    instant // this node's election time-out, drawn again at every change
	heard      instant // the time of the leader's last message; soon after it no other node gets a vote (thesis §4.2.3)
	leaderFree bool    // the leader has said that it never answers reads by lease
	orphaned   bool    // the connection from the last leader has closed; since then this node has heard no leader, nor given way
}

// postpone sets the time of the next campaign, if the timer runs.
func (t *electionTimer) postpone(due instant) {
	if t.due != never {
		t.due = due
	}
}

// heardLeader notes a message of the leader. The wait for the next message begins again; in a quiet group it is long.
func (t *electionTimer) heardLeader(now instant, quiet bool) {
	t.heard, t.orphaned, t.quiet = now, false, quiet
	t.postpone(now + t.patience(t.timeout))
}

// lostLeader notes that the leader's connection has closed. The campaign comes soon, but after the end of a possible lease.
func (t *electionTimer) lostLeader(now instant, electionTimeout time.Duration) {
	t.orphaned = true
	t.leaveQuiet()
	if t.leaderFree {
		t.heard = long
	}
	t.postpone(max(now, t.heard+electionTimeout) + t.timeout/orphanFactor)
}

// promised reports whether the leader's last message is less than an election time-out old.
func (t *electionTimer) promised(now instant, electionTimeout time.Duration) bool {
	return now < t.heard+t.patience(electionTimeout)
}

// resetTimeout draws a new election time-out (§5.2): between one and two of the configured one, and half of one more
// for every voter that is preferred to this node.
func (c *Core) resetTimeout() {
	et := c.cfg.ElectionTimeout
	c.timer.timeout = et + time.Duration(c.rand.Uint64()%uint64(et))
	if me, ok := c.conf.Find(c.cfg.ID); ok {
		for i := range c.conf.Members {
			if m := &c.conf.Members[i]; m.Role == Voter && m.Priority > me.Priority {
				c.timer.timeout += et / 2
			}
		}
	}
	c.timer.due = never
	if c.mayLead {
		c.timer.due = c.now + c.timer.timeout
	}
}

// protectsLeader reports whether the node must not help to depose its leader: it has heard from it within the least election
// timeout (thesis §4.2.3), or leads itself. Lease reads rest on this, and nodes that come back do no harm by it.
func (c *Core) protectsLeader() bool {
	return c.lead != nil || c.timer.promised(c.now, c.cfg.ElectionTimeout)
}
