package paxoscommit

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/txn"
)

// ballotZero belongs to the participant of each instance, and needs no phase 1.
var ballotZero = paxos.Ballot{Node: "0"}

// instances are the Paxos instances of one transaction, one for each member. They share ballots, messages and records.
type instances struct {
	id        txn.ID
	members   []coterie.NodeID
	acceptors []paxos.Acceptor
	timeout   time.Duration // the timeout of the coordinator; see route
	logged    bool
	counted   bool              // Core.undecided counts the members
	proposers []*paxos.Proposer // nil until this node leads a ballot
	learner   *paxos.Learner    // nil until a phase 2b message arrives
	retry     retry
}

func (c *Core) newInstances(m *message) *instances {
	in := &instances{id: m.id, members: m.members, timeout: m.route.timeout, acceptors: make([]paxos.Acceptor, len(m.members))}
	in.retry.Fire = func(time.Time) { c.phase1a(in) }
	c.instances[m.id] = in
	return in
}

// awaitVotes sets the time at which this acceptor takes over. The acceptors take turns, so that ballots rarely collide.
func (c *Core) awaitVotes(in *instances) {
	c.wakeAfter(&in.retry, c.cfg.PrepareTimeout+time.Duration(c.rank)*c.cfg.Resend)
}

// promised is the same for all instances above ballot 0.
func (in *instances) promised() paxos.Ballot {
	b, _ := in.acceptors[0].State()
	return b
}

func (in *instances) message(k kind, b paxos.Ballot) *message {
	return &message{kind: k, id: in.id, members: in.members, route: route{timeout: in.timeout}, ballot: b}
}

func (in *instances) state() *message {
	m := in.message(kindPhase1b, in.promised())
	m.proposals = make([]paxos.Proposal, len(in.members))
	for i := range in.acceptors {
		_, m.proposals[i] = in.acceptors[i].State()
	}
	return m
}

func (c *Core) stepAcceptor(from coterie.NodeID, m *message) {
	if a := c.announcements[m.id]; a != nil && (m.kind == kindVote || m.kind == kindClose) {
		c.sendEarly(from, &message{kind: kindDecision, id: m.id, number: a.outcome})
		return
	}
	in := c.instances[m.id]
	if in == nil {
		if in = c.admit(m); in == nil {
			return
		}
	}
	in.timeout = max(in.timeout, m.route.timeout) // 0 means that the sender knows no timeout
	switch {
	case m.kind == kindPreempted:
		for _, p := range in.proposers {
			p.After(m.ballot)
		}
	case !slices.Equal(in.members, m.members): // only a coordinator that lost its journal uses an ID twice
	case m.kind == kindVote:
		c.acceptVote(in, from, m)
	case m.kind == kindClose && in.proposers == nil:
		c.phase1a(in)
	case m.kind == kindPhase1a, m.kind == kindPhase2a:
		c.answerLeader(in, from, m)
	case m.kind == kindPhase1b:
		c.phase2a(in, from, m)
	case m.kind == kindPhase2b:
		c.learn(in, from, m)
	}
}

// admit begins the instances of a message, or returns nil. Config.MaxOpen does not apply to the ballot of another
// acceptor: full acceptors with different transactions would wait for each other forever.
func (c *Core) admit(m *message) *instances {
	counted := m.kind == kindVote || m.kind == kindClose
	if m.kind == kindPhase1b || m.kind == kindPreempted || counted && c.undecided.Check(m.members, c.cfg.MaxOpen) != nil {
		return nil
	}
	in := c.newInstances(m)
	if in.counted = counted; counted {
		c.undecided.Add(in.members...)
	}
	c.awaitVotes(in)
	return in
}

// rest ends the ballots of a decided transaction, and frees its place.
func (c *Core) rest(in *instances) {
	if c.stop(&in.retry); in.counted {
		in.counted = false
		c.undecided.Remove(in.members...)
	}
}

// acceptVote saves and answers only when all votes are there. A crash may lose the earlier votes, because no node has
// learned of their acceptance.
func (c *Core) acceptVote(in *instances, from coterie.NodeID, m *message) {
	if !in.acceptors[slices.Index(in.members, from)].Accept(paxos.Proposal{Ballot: ballotZero, Value: valueOf(m.number)}) {
		return
	}
	for i := range in.acceptors {
		if _, p := in.acceptors[i].State(); p.Ballot != ballotZero {
			return
		}
	}
	state := in.state()
	if !in.logged {
		in.logged = true
		c.save(state, 0)
	}
	state.kind = kindPhase2b
	c.send(c.cfg.Acceptors[m.route.leader], state)
}

// answerLeader performs phase 1b or phase 2b.
func (c *Core) answerLeader(in *instances, leader coterie.NodeID, m *message) {
	if m.ballot.Less(in.promised()) {
		c.send(leader, &message{kind: kindPreempted, id: in.id, ballot: in.promised()})
		return
	}
	for i := range in.acceptors {
		if m.kind == kindPhase1a {
			in.acceptors[i].Prepare(m.ballot)
		} else {
			in.acceptors[i].Accept(m.proposals[i])
		}
	}
	state := in.state()
	in.logged = true
	c.save(state, 0)
	if m.kind == kindPhase2a {
		state.kind = kindPhase2b
	}
	c.send(leader, state)
}

func (c *Core) onForget(id txn.ID) {
	if a := c.announcements[id]; a != nil {
		c.dropAnnouncement(id, a)
	}
	if in := c.instances[id]; in != nil {
		c.rest(in)
		delete(c.instances, id)
		if in.logged {
			c.save(&message{kind: kindForget, id: id}, linger)
		}
	}
}
