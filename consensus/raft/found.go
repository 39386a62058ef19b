package raft

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// A node with an empty folder cannot tell a new cluster from a wiped disk. So it asks the other Config.Voters, by its greeting
// and by each pre-vote. While one of them belongs to a cluster, the node neither founds a cluster nor votes for a founder. A
// voter that never answers delays nothing.

// foundingPatience is how many election time-outs an answer holds a founder back, if the cluster does not list the founder. The
// next pre-vote, which renews the answer, comes within two.
const foundingPatience = 5

// founder lists the existing clusters that a node with an empty log has met. A restart asks again.
type founder struct {
	settlers []settler
	stranger settler // the latest node outside Config.Voters that has called this node for its cluster
	told     bool    // ClusterExists has been emitted
	until    instant // with Config.Join: the end of the permission that Found gave
}

// Found lets a node with Config.Join begin a cluster of Config.Voters. The node campaigns at once. The permission lasts for one
// election time-out, or until a restart, so repeat the call until there is a leader. A campaign that began in time may still win.
// A node that has a log, or is missing from Voters, ignores the call.
//
// Call it on one node, and only while every voter is known to have an empty log: the others vote for the founder,
// although they have Config.Join. The call fails for five election time-outs after a leader or candidate outside Voters has called
// this node for its cluster, because that cluster may have grown from this node.
func (c *Core) Found(now time.Time) error {
	c.enter(now)
	defer c.checkInvariants()
	if c.cfg.founders == nil || c.log.last() > 0 || c.group() != 0 {
		return nil
	}
	if err := c.cfg.founders.sound(); err != nil {
		return fmt.Errorf("raft: Config.Voters and Witnesses: %w", err)
	}
	if s := c.ident.founder.stranger; c.now < s.until {
		return fmt.Errorf("raft: node %s has a cluster that lists this node, so this node founds none", s.id)
	}
	paused := c.now >= c.ident.founder.until
	c.ident.founder.until = c.now + c.cfg.ElectionTimeout
	c.base.members = *c.cfg.founders
	c.adoptNewest()
	if paused && c.mayLead && c.role == Follower {
		c.timer.due = c.now
	}
	return nil
}

// mayCampaign reports false for a node with Config.Join that would found a cluster without permission.
func (c *Core) mayCampaign() bool {
	return !c.cfg.join || !c.founding() || c.now < c.ident.founder.until
}

// syncsFirst reports whether the next entries for a peer must wait for this leader's sync: they begin a cluster that Found has
// permitted. Otherwise a crash could leave the first entry only on a node that has not voted. That node cannot campaign, and its
// entry forbids another call of Found.
func (c *Core) syncsFirst(p *peer) bool {
	return p.next == 1 && c.cfg.founders != nil && c.group() == 0
}

// settler is a node that belongs to a cluster.
type settler struct {
	id    coterie.NodeID
	group uint64
	until instant // the founder waits until then; never if the cluster lists the founder
}

// founding reports whether this node could still found a cluster.
func (c *Core) founding() bool {
	return c.log.last() == 0 && c.group() == 0 && len(c.conf.Members) > 0
}

// heldBack returns a node whose cluster keeps this node from founding one, "" if there is none.
func (c *Core) heldBack() coterie.NodeID {
	for _, s := range c.ident.founder.settlers {
		if c.now < s.until && c.founding() {
			return s.id
		}
	}
	return ""
}

// hearSettler looks for an existing cluster in a message, before the message can be refused as foreign.
func (c *Core) hearSettler(from coterie.NodeID, m *message) {
	switch {
	case m.kind == kindIntroduce && m.term == 0 && m.members.has(c.cfg.ID):
		c.noteSettler(settler{from, m.group, never})
	case m.kind == kindVoteReply && m.refused && (m.group != 0 || !m.modern && !c.ident.legacy): // or it has data of release 1
		c.noteSettler(settler{from, m.group, c.now + foundingPatience*c.cfg.ElectionTimeout})
	}
}

// hearStranger notes a cluster that Config.Voters does not lead to, so that the caller of Found cannot have asked it.
func (c *Core) hearStranger(now time.Time, from coterie.NodeID, m *message) {
	if c.cfg.founders != nil && m.group != 0 && m.kind.leads() && !c.cfg.founders.has(from) {
		c.enter(now)
		c.ident.founder.stranger = settler{from, m.group, c.now + foundingPatience*c.cfg.ElectionTimeout}
	}
}

// greetSettler looks for an existing cluster in a greeting. The voter may also have lost its cluster.
func (c *Core) greetSettler(from coterie.NodeID, group greeting.ID) {
	c.ident.founder.settlers = slices.DeleteFunc(c.ident.founder.settlers, func(s settler) bool { return s.id == from && s.group != uint64(group) })
	if group != 0 {
		c.noteSettler(settler{from, uint64(group), c.now + foundingPatience*c.cfg.ElectionTimeout})
	}
}

func (c *Core) noteSettler(s settler) {
	if !c.conf.has(s.id) {
		return
	}
	f := &c.ident.founder
	i := slices.IndexFunc(f.settlers, func(known settler) bool { return known.id == s.id })
	if i < 0 {
		f.settlers = append(f.settlers, s)
		return
	}
	if f.settlers[i].group == s.group {
		s.until = max(s.until, f.settlers[i].until)
	}
	f.settlers[i] = s
}

// warnFounder tells a founder that this node's cluster lists it. Term 0 says that the sender need not be a leader.
func (c *Core) warnFounder(to coterie.NodeID, m *message) {
	if m.index == 0 && m.group == 0 && c.group() != 0 && c.conf.Identity == c.group() && c.conf.has(to) {
		c.send(to, &message{kind: kindIntroduce, members: c.conf.Membership})
	}
}

// reportSettler tells the application once why this node founds no cluster.
func (c *Core) reportSettler() {
	if id := c.heldBack(); id != "" && !c.ident.founder.told {
		c.ident.founder.told = true
		c.out.Emit(ClusterExists{ID: id})
	}
}
