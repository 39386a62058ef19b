package epaxos

import (
	"cmp"
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/part"
)

// attempt is the state of a ballot's coordinator. A restart ends it, and the ballot is never used again.
type attempt struct {
	step     kind   // the kind of the request
	request  []byte // repeated to the members that have not answered
	sent     part.Instant
	repeats  int
	answered part.Set
	agreed   int       // answers to PreAccept that added no dependency
	deps     vector    // the union of the responses to PreAccept, or the proposal of Accept
	recovery *recovery // nil in the steps PreAccept and Accept
}

// request begins a step of the ballot that this replica coordinates. The request goes to all members outside skip.
func (c *Core) request(in *instance, m message, skip part.Set) *attempt {
	m.id, m.promised = in.id, in.promised
	in.attempt = &attempt{step: m.kind, request: m.encode(), sent: c.now, answered: skip, deps: m.deps}
	c.roster.Broadcast(in.attempt.request, skip)
	return in.attempt
}

// preAccept begins ballot 0. The owner votes at once, because recovery assumes that it voted for its own dependencies.
func (c *Core) preAccept(in *instance, b *batch) {
	in.state = state{phase: preAccepted, deps: b.initial, batch: b}
	c.save(in)
	a := c.request(in, message{kind: kindPreAccept, state: state{batch: b}}, part.Set(0).With(c.self))
	a.deps, a.agreed = slices.Clone(b.initial), 1
	if c.fastQuorum == 1 { // no peer's response will prove that the vote is durable
		a.answered, a.agreed = 0, 0
		c.send(c.self, message{kind: kindPreAcceptOK, id: in.id, state: state{deps: in.deps}})
	}
}

func (c *Core) handlePreAccept(from int, in *instance, m *message) {
	if in.phase == unseen {
		deps := slices.Clone(m.batch.initial)
		c.addConflicts(deps, in.id.owner, m.batch)
		in.phase, in.deps, in.batch = preAccepted, deps, m.batch
		c.save(in)
	}
	if in.phase == preAccepted {
		c.send(from, message{kind: kindPreAcceptOK, id: in.id, state: state{deps: in.deps}})
	}
}

func (c *Core) handlePreAcceptOK(from int, in *instance, deps vector) {
	a := in.attempt
	a.answered = a.answered.With(from)
	a.deps.merge(deps)
	if slices.Equal(deps, in.batch.initial) {
		a.agreed++
	}
	switch responses := a.answered.Len(); {
	case a.agreed >= c.fastQuorum:
		c.metrics.FastCommits++
		c.decide(in, in.batch.initial)
	case responses >= c.roster.Majority() && (a.agreed < responses || c.countAlive() < c.fastQuorum):
		c.accept(in, a.deps)
	}
}

// accept begins the slow path, for the batch of the instance. Without dependencies it proposes a no-op.
func (c *Core) accept(in *instance, deps vector) {
	m := message{kind: kindAccept}
	if deps != nil {
		m.deps, m.batch = deps, in.batch
	}
	c.request(in, m, 0)
}

func (c *Core) handleAccept(from int, in *instance, m *message) {
	c.promise(in, m.promised)
	in.phase, in.voted, in.deps, in.batch = accepted, m.promised, m.deps, cmp.Or(in.batch, m.batch)
	c.save(in)
	c.send(from, message{kind: kindAcceptOK, id: in.id, state: state{promised: m.promised}})
}

func (c *Core) handleAcceptOK(from int, in *instance) {
	a := in.attempt
	if a.answered = a.answered.With(from); a.answered.Len() < c.roster.Majority() {
		return
	}
	if in.promised == 0 {
		c.metrics.SlowCommits++
	}
	c.decide(in, a.deps)
}

// decide commits an instance and tells the other replicas. They got the batch with the request before.
func (c *Core) decide(in *instance, deps vector) {
	c.commit(in, deps)
	c.sendOthers(message{kind: kindCommit, id: in.id, state: state{deps: deps}})
}

// commit saves the decision. An owner that forgot a fast commit would make a recovery choose a no-op.
func (c *Core) commit(in *instance, deps vector) {
	in.phase, in.deps, in.attempt = committed, deps, nil
	c.save(in)
}

// commitOf returns the Commit for a replica that may know nothing of the instance.
func commitOf(in *instance) message {
	m := message{kind: kindCommit, id: in.id}
	if !in.noop() {
		m.deps, m.batch = in.deps, in.batch
	}
	return m
}

func (c *Core) handleCommit(from int, m *message) {
	in := c.admit(m.id)
	if in == nil || in.phase == committed {
		return
	}
	if in.batch = cmp.Or(in.batch, m.batch); in.batch == nil && m.deps != nil {
		c.fetch(from)
		return
	}
	c.commit(in, m.deps)
}

// sendingTime estimates how long large requests occupy a slow link. Earlier repeats would fill the link with copies. It assumes
// 1 MB/s at first, and a slower link after each repeat.
func (c *Core) sendingTime(a *attempt) time.Duration {
	kilobytes := max(len(a.request), c.own.flightBytes) / 1000
	return min(time.Duration(kilobytes)*time.Millisecond<<min(a.repeats, 3), 8*c.cfg.Timeout)
}

// repeat sends an unanswered request again. A majority that has waited for a fast quorum takes the slow path.
func (c *Core) repeat(in *instance) {
	switch a := in.attempt; {
	case c.now-a.sent < c.heartbeat():
	case a.step == kindPreAccept && a.answered.Len() >= c.roster.Majority():
		c.accept(in, a.deps)
	case c.now-a.sent >= c.heartbeat()+c.sendingTime(a):
		a.sent = c.now
		a.repeats++
		c.roster.Broadcast(a.request, a.answered)
	}
}
