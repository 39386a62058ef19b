package raft

import (
	"errors"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// memberChange leads one membership change through its steps: new voters catch up as learners, new addresses are tried, and then
// the change enters the log. It appends nothing itself. A step returns the configuration to append, or nil.
type memberChange struct {
	state   *state
	peers   *tracker
	contact *quorumContact

	pendingChange
}

// pendingChange is a membership change that a call waits for.
type pendingChange struct {
	id    uint64
	index uint64 // the index of the configuration that ends the change; 0 until that is appended

	// While new voters catch up as learners:
	request *Change
	added   []coterie.NodeID // the learners that were not members before
	since   instant
	until   instant // if not 0, the change fails when a new voter is not fit by then

	trialEnd instant // if not 0, the transport has the new addresses already; see tryAddresses

	partner    *peer   // the voter that leaves in a single step, see stepTo
	partnerDue instant // when the call stops waiting for the partner
}

// begin starts a change that leads to the configuration next.
func (c *memberChange) begin(id uint64, request Change, next Membership, until instant) *Membership {
	c.pendingChange = pendingChange{id: id, request: &request, since: c.state.now, until: until}
	withLearners := c.state.conf.clone()
	for _, m := range next.Members {
		if _, known := c.state.conf.Find(m.ID); !known && m.Role == Voter {
			m.Role = Learner
			c.added = append(c.added, m.ID)
			withLearners.Members = append(withLearners.Members, m)
		}
	}
	if len(c.added) == 0 {
		return c.proceed()
	}
	sortMembers(withLearners.Members)
	return &withLearners
}

// proceed returns the configuration that was requested, once the cluster can work with it.
func (c *memberChange) proceed() *Membership {
	if c.request == nil || !c.state.configCommitted() { // one change at a time, see mayChangeMembers
		return nil
	}
	next, err := c.request.apply(c.state.conf.Membership)
	if err != nil {
		return c.withdraw(err)
	}
	for _, step := range [...]func(Membership) (bool, error){c.awaitLearners, c.awaitMajority, c.tryAddresses} {
		pending, err := step(next)
		if err != nil {
			return c.withdraw(err)
		}
		if pending {
			return nil
		}
	}
	c.request = nil
	step := c.state.conf.stepTo(next, &c.state.cfg)
	if !step.Joint() && c.state.cfg.driven {
		c.notePartner(next.Voters())
	}
	return &step
}

// notePartner finds the voter that is not among the next voters, if there is one.
func (c *memberChange) notePartner(voters []coterie.NodeID) {
	for _, p := range c.peers.all {
		if p.seat.voter && !slices.Contains(voters, p.id) {
			c.partner = p
			c.partnerDue = c.state.now + c.state.cfg.ElectionTimeout/2
		}
	}
}

// awaitLearners waits until the new voters are fit. A voter without the log would hold up each commit that needs it (thesis §4.2.1).
func (c *memberChange) awaitLearners(next Membership) (pending bool, err error) {
	for _, m := range next.Members {
		old, _ := c.state.conf.Find(m.ID)
		if m.Role != Voter || old.Role != Learner {
			continue
		}
		switch p := c.peers.find(m.ID); {
		case c.peers.fit(p):
		case c.until != 0 && c.state.now >= c.until:
			return false, ErrNotCaughtUp
		case c.state.now >= max(p.presence.heard, c.since)+4*c.state.cfg.ElectionTimeout:
			return false, fmt.Errorf("%w: %s does not respond at %q", ErrNotCaughtUp, m.ID, m.Address)
		default:
			return true, nil
		}
	}
	return false, nil
}

// awaitMajority waits until the cluster can commit the change, see feasible.
func (c *memberChange) awaitMajority(next Membership) (pending bool, err error) {
	if c.trialEnd != 0 {
		return false, nil // tryAddresses asks again at the end of the trial
	}
	err = c.peers.feasible(next)
	if err != nil && c.state.now < c.since+2*c.state.cfg.ElectionTimeout {
		return true, nil // a new leader has not heard from everybody yet
	}
	return false, err
}

// appended notes a new configuration entry, which may be the last step. Only that step answers the call, see answerIfCommitted.
func (c *memberChange) appended() {
	if !c.state.conf.Joint() && c.request == nil {
		c.index = c.state.conf.index
	}
}

// answerIfCommitted reports success once the last step is committed. Before that, the next leader could drop the acknowledged change.
func (c *memberChange) answerIfCommitted() {
	if c.id == 0 || c.index == 0 || c.index > c.state.committed {
		return
	}
	// Suppose that a removes b, and the operator stops b before it has the entry. Then b could later lead with the vote of a wiped a.
	if p := c.partner; p != nil && p.match < c.index {
		if c.state.now < c.partnerDue && c.peers.responds(p) {
			return
		}
		c.state.out.Emit(replica.Warning{Text: "raft: a node has not confirmed that it is no longer a voter", Peer: p.id, Err: errMissedStep})
	}
	c.state.finish(c.id, nil)
	c.pendingChange = pendingChange{}
}

var errMissedStep = errors.New("add the peer again, or delete its directory; if this node loses its disk, the peer could lead with stale data")

// undoneBy reports whether another change only removes learners that this change has added and waits for.
// Such a change alters no majority, so it alone may bypass mayChangeMembers.
func (c *memberChange) undoneBy(other Change) bool {
	if c.request == nil || len(other.Set) > 0 || len(other.Remove) == 0 {
		return false
	}
	return !slices.ContainsFunc(other.Remove, func(id coterie.NodeID) bool { return !slices.Contains(c.added, id) })
}

// undo withdraws the change for another call, which then waits for the removal of the learners.
func (c *memberChange) undo(id uint64) *Membership {
	next := c.withdraw(fmt.Errorf("%w: the change was withdrawn", ErrInvalidChange))
	c.id = id
	return next
}

// withdraw ends a change whose new voters are still learners, and removes the learners that were added for it.
func (c *memberChange) withdraw(err error) *Membership {
	added := c.added
	c.fail(err)
	if len(added) == 0 {
		return nil
	}
	next := c.state.conf.clone()
	next.Members = slices.DeleteFunc(next.Members, func(m Member) bool { return slices.Contains(added, m.ID) })
	return &next
}

// fail answers the call with an error.
func (c *memberChange) fail(err error) {
	if c.trialEnd != 0 {
		c.state.locate(c.state.conf.Membership) // the transport gets the addresses in the log again
	}
	c.state.finish(c.id, err)
	c.pendingChange = pendingChange{}
}
