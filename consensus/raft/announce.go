package raft

import "github.com/coterie-go/coterie/consensus"

// announcer remembers the events on leaders and members that the application has got, so that it gets each change once.
type announcer struct {
	leader     consensus.Leader // the last Leader event
	members    Membership       // the members of the last ConfigChanged for a new configuration
	introduced Membership       // the members that the leader has sent; empty once this log has the leader's configuration
	settled    uint64           // the index of the last configuration that was announced as committed
	agreed     Membership       // the committed members that the next Departed events compare with
}

// newLeader notes the leader and the term, and reports whether they have changed.
func (a *announcer) newLeader(l consensus.Leader) bool {
	changed := l != a.leader
	a.leader = l
	return changed
}

// newMembers notes the configuration in use, and reports whether it has changed.
func (a *announcer) newMembers(m Membership) bool {
	if a.members.Equal(m) {
		return false
	}
	a.members = m
	return true
}

// newIntroduction notes the members that the leader has sent, and reports whether they have changed.
func (a *announcer) newIntroduction(m Membership) bool {
	if a.introduced.Equal(m) {
		return false
	}
	a.introduced = m
	return true
}

// newCommit notes the index of a committed configuration, and reports whether it is new.
func (a *announcer) newCommit(index uint64) bool {
	fresh := a.settled < index
	a.settled = max(a.settled, index)
	return fresh
}

// addresses returns the members with the newest known addresses. A log that is catching up may have addresses that the members
// have left.
func (a *announcer) addresses(logged Membership) Membership {
	if len(a.introduced.Members) > 0 {
		return a.introduced
	}
	return logged
}

// announceLeader tells the application of another leader or term.
func (c *Core) announceLeader() {
	if l := (consensus.Leader{ID: c.leader, Term: c.term}); c.news.newLeader(l) {
		if l.ID != "" {
			c.election.attempts = 0
		}
		c.out.Emit(l)
	}
}

// announceMembers tells the application of another configuration.
func (c *Core) announceMembers() {
	if !c.clock.started || !c.news.newMembers(c.conf.Membership) {
		return
	}
	c.trace(TraceConfig, nil, "")
	c.out.Emit(ConfigChanged{Index: c.conf.index, Members: c.conf.clone(), Committed: c.conf.index <= c.committed})
	if !c.outdated() {
		c.news.introduced = Membership{}
	}
	c.locate(c.news.addresses(c.conf.Membership))
}

// locate tells the application the addresses of the members.
func (c *Core) locate(m Membership) { c.out.Emit(Introduced{Members: m.clone()}) }
