package raft

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

// This file holds the calls that change the members or the leader.

// Found bootstraps a cluster of Config.Voters from a node with Config.Join. The node starts an election at once. The call's
// effect lasts for one election timeout, or until a restart, so repeat it until there is a leader. An election that started
// in time may still succeed. A node that has a log, or is not in Voters, ignores the call.
//
// Call it on one node. The election succeeds only if all other voters respond that they are empty; they vote despite Config.Join.
// The call fails for five election timeouts after a member of a cluster outside Voters has called this node. That cluster
// may have grown from this node. It returns [consensus.ErrLogMissing] if other files show that the node has lost its log.
func (c *Core) Found(now time.Time) error {
	c.enter(now)
	defer c.checkInvariants()
	if !c.mayFound() {
		return nil
	}
	b := &c.admission.bootstrap
	paused := !b.permitted()
	if err := b.permit(); err != nil {
		return err
	}
	c.state.setFirstMembers(*c.state.cfg.initialMembers)
	c.server.useNewestMembers()
	if paused && c.state.mayLead && c.state.role == Follower {
		c.server.timer.expire()
	}
	return nil
}

// mayFound reports whether Found has an effect.
//
// A node with a log has a cluster. With Config.Voters in the place of its members, the wrong voters could elect a second leader.
func (c *Core) mayFound() bool {
	return c.state.cfg.initialMembers != nil && c.state.log.last() == 0 && c.admission.ident.group() == 0
}

// foundsAlone reports whether Found would create a cluster without asking a peer.
func (c *Core) foundsAlone() bool {
	return c.mayFound() && len(c.state.cfg.initialMembers.Members) == 1
}

// Reconfigure starts a membership change. The result is a [Done] event with the id, once the new configuration is committed.
// Only one change runs at a time, and none before the leader has committed an entry of its term. Otherwise two disjoint
// majorities could form (raft-dev, "bug in single-server membership changes", 2015).
//
// A node is ready if it has responded recently and has applied the log.
//   - New voters are learners until they are ready. If one does not respond for four election timeouts, the change is rolled
//     back with [ErrNotCaughtUp].
//   - A majority of the next voters must be ready within two election timeouts, or the error is [coterie.ErrNoQuorum]. A new
//     witness is not ready, because it gets the log only as a member.
//   - Changing the voters also needs responses from a majority of the current voters.
//   - If the majority needs a voter whose address changes, the leader tries the address first: see [Node.Move].
func (c *Core) Reconfigure(now time.Time, id uint64, change Change) {
	c.enter(now)
	defer c.checkInvariants()
	c.server.reconfigure(id, change, 0)
}

// Promote makes a caught-up learner a voter. If the learner has the log, the call waits up to two election timeouts for its
// state machine. The result is a [Done] event with the id.
func (c *Core) Promote(now time.Time, id uint64, learner coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	m, ok := c.state.conf.Find(learner)
	if c.server.lead != nil {
		if !ok || m.Role != Learner {
			c.state.finish(id, fmt.Errorf("%w: %s is not a learner", ErrInvalidChange, learner))
			return
		}
		if !c.server.lead.peers.caughtUp(c.server.lead.peers.find(learner)) {
			c.state.finish(id, ErrNotCaughtUp)
			return
		}
	}
	c.server.reconfigure(id, Change{Set: []Member{{ID: learner, Priority: m.Priority}}}, c.state.now+2*c.state.cfg.ElectionTimeout)
}

// Move changes only a member's address. The result is a [Done] event with the id.
func (c *Core) Move(now time.Time, id uint64, member coterie.NodeID, address string) {
	c.enter(now)
	defer c.checkInvariants()
	m, ok := c.state.conf.Find(member)
	switch {
	case c.server.lead != nil && !ok:
		c.state.finish(id, fmt.Errorf("%w: %s is not a member", ErrInvalidChange, member))
	case address == "":
		c.state.finish(id, fmt.Errorf("%w: the new address of %s is empty", ErrInvalidChange, member))
	default:
		m.Address = address
		c.server.reconfigure(id, Change{Set: []Member{m}}, 0)
	}
}

// Transfer transfers leadership to target, or to the eligible voter with the longest log if target is empty. A voter is
// eligible if it has responded recently and has applied the log. The leader waits up to one election timeout for that. Then
// it rejects proposals, sends the target the rest of the log, and tells it to start an election. It repeats that message up to
// five times, in case it is lost. The result is a [Done] event with the id.
func (c *Core) Transfer(now time.Time, id uint64, target coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	switch l := c.server.lead; {
	case l == nil:
		c.state.finish(id, c.server.errNotLeading())
	case l.handover.pending():
		c.state.finish(id, ErrBusy)
	case !l.handover.possible(target):
		c.state.finish(id, fmt.Errorf("%w: %q is no voter that could lead", ErrInvalidChange, target))
	case target == c.state.cfg.ID:
		c.state.finish(id, nil)
	default:
		l.noteWork()
		l.handover.begin(id, target)
	}
}

// UnsafeRecover forces a new cluster of the given voters, after a permanent loss of quorum. Entries that only the lost nodes
// held are lost. If a majority of the old cluster runs again, the result is split brain. Call it on one of the voters, and
// only when the lost nodes can never return. The result is a [Done] event with the id.
//
// The cluster gets a new identity. The named voters adopt it automatically, and keep their data. All other nodes of the old
// cluster are rejected: start them with Config.Join and empty directories, and add them again.
//
// Under a Driver or an Inline, the revisions and fencing tokens of a [consensus.Restorable] or [consensus.Advancer] skip ahead by 100,000,000,
// as after a restore. The gap starts from this node's values, so it does not cover an earlier recovery that this node missed.
// For a cluster of mixed releases, see CHANGELOG.md.
//
// The node first polls the other members, for at most five election timeouts. It waits up to two timeouts for members that
// the call does not name. These errors mean that nothing has changed:
//   - coterie.ErrNoQuorum names the voters that do not respond.
//   - ErrInvalidChange names a running member with newer entries (recover there instead), or voters without data.
//   - ErrBusy says that the cluster has a leader or a majority without the named voters, or that another recovery is in progress.
//
// The node cannot poll a member whose addition or move it missed. So name every remaining node that holds data, including
// learners. Allow [Node.UnsafeRecover] ten election timeouts: the recovery continues after its context is done.
//
// The result is nil once the voters have a leader. If a voter fails before that, the error is coterie.ErrUnknownOutcome:
// retry on the same node. A retry loses no entry. It changes nothing while the same voters have a leader, with one exception.
// A restarted single voter may be running on a copy of its directory, so it generates a new identity. It must then add its
// learners again.
func (c *Core) UnsafeRecover(now time.Time, id uint64, voters []coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	r, err := newRecovery(&c.admission, &c.server.timer, id, voters)
	switch {
	case err != nil:
		c.state.finish(id, err)
	case c.recovery != nil, c.server.support() == confirmed && !r.repeats(confirmed): // two clusters, see obstacle
		c.state.finish(id, ErrBusy)
	default:
		c.recovery = r
		c.server.noteWork()
		c.proceedRecovery()
	}
}
