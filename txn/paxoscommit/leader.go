package paxoscommit

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/timer"
)

// phase1a begins a ballot that proposes "aborted" wherever the choice is free.
func (c *Core) phase1a(in *instances) {
	if c.announcements[in.id] != nil {
		c.rest(in)
		return
	}
	for len(in.proposers) < len(in.members) {
		in.proposers = append(in.proposers, paxos.NewProposer(c.cfg.ID, c.quorums))
	}
	m := in.message(kindPhase1a, paxos.Ballot{})
	for _, p := range in.proposers {
		p.After(in.promised())
		m.ballot = p.Begin(valueOf(aborted))
	}
	c.answerLeader(in, c.cfg.ID, m) // the saved promise keeps a later incarnation from using the ballot again
	for _, a := range c.cfg.Acceptors {
		if a != c.cfg.ID {
			c.send(a, m)
		}
	}
	c.wakeAfter(&in.retry, timer.Backoff(c.cfg.Resend, in.retry.tries)*time.Duration(1+c.rank))
	in.retry.tries++
}

// phase2a counts a promise, and proposes when a majority has promised.
func (c *Core) phase2a(in *instances, from coterie.NodeID, promise *message) {
	m := in.message(kindPhase2a, promise.ballot)
	for i, p := range in.proposers {
		if proposal, ready := p.Promise(from, promise.ballot, promise.proposals[i]); ready {
			m.proposals = append(m.proposals, proposal)
		}
	}
	if m.proposals == nil {
		return
	}
	for _, a := range c.cfg.Acceptors {
		c.send(a, m)
	}
}

// learn counts a phase 2b message. Each such message covers all instances, so one Learner is enough.
func (c *Core) learn(in *instances, from coterie.NodeID, m *message) {
	if in.learner == nil {
		in.learner = paxos.NewLearner(c.quorums)
	}
	if in.learner.Accepted(from, paxos.Proposal{Ballot: m.ballot}) {
		c.rest(in)
		c.announce(in.id, in.members, outcomeOf(m.proposals), in.timeout)
	}
}

// announcement is a decision that this node repeats until all nodes of the transaction have acknowledged it.
type announcement struct {
	outcome uint64
	waiting []coterie.NodeID
	retry   retry
}

// announce waits for each member without a limit, because a member may return in doubt. A coordinator saves nothing and
// may never return, so announce waits for it only twice as long as its timeout. The margin covers the drift of clocks.
func (c *Core) announce(id txn.ID, members []coterie.NodeID, outcome uint64, timeout time.Duration) {
	if r := c.runs[id]; r != nil {
		c.endRun(r, outcome)
	}
	if c.announcements[id] != nil {
		return
	}
	a := &announcement{outcome: outcome, waiting: append(make([]coterie.NodeID, 0, len(members)+1), members...)}
	coordinator, since := coordinatorOf(id), c.now
	outsider := coordinator != c.cfg.ID && !slices.Contains(members, coordinator)
	if outsider {
		a.waiting = append(a.waiting, coordinator)
	}
	a.retry.Fire = func(time.Time) {
		for _, n := range a.waiting {
			c.sendEarly(n, &message{kind: kindDecision, id: id, number: outcome})
		}
		c.retryLater(&a.retry)
		if outsider && timeout > 0 && c.now.Sub(since) > 2*timeout {
			c.onAck(coordinator, id)
		}
	}
	c.announcements[id] = a
	c.unfinished.Add(a.waiting...)
	a.retry.Fire(c.now)
}

func (c *Core) onAck(from coterie.NodeID, id txn.ID) {
	a := c.announcements[id]
	if a == nil || !slices.Contains(a.waiting, from) {
		return
	}
	c.unfinished.Remove(from)
	if a.waiting = slices.DeleteFunc(a.waiting, func(n coterie.NodeID) bool { return n == from }); len(a.waiting) > 0 {
		return
	}
	c.dropAnnouncement(id, a)
	for _, n := range c.cfg.Acceptors {
		c.send(n, &message{kind: kindForget, id: id})
	}
}

func (c *Core) dropAnnouncement(id txn.ID, a *announcement) {
	c.stop(&a.retry)
	c.unfinished.Remove(a.waiting...)
	delete(c.announcements, id)
}
