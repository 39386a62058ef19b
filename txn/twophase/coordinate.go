package twophase

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/timer"
)

// Phase is the progress of a transaction, in either role.
type Phase byte

// The phases. A participant that is Prepared is in doubt.
const (
	Working    Phase = iota + 1 // both: the application does its work
	Voting                      // coordinator: collecting votes; participant: the resource is preparing
	Prepared                    // participant: voted yes, in doubt
	Committing                  // coordinator: decided, waiting for acknowledgements; participant: the resource is committing
	Committed                   // participant: the resource has committed; the record and the acknowledgement are pending
	Aborting                    // participant: the resource is aborting
	Refused                     // participant: will never vote yes; the coordinator has not confirmed the abort yet
)

// String returns the phase's name in lower case.
func (p Phase) String() string {
	names := [...]string{"none", "working", "voting", "prepared", "committing", "committed", "aborting", "refused"}
	if int(p) < len(names) {
		return names[p]
	}
	return fmt.Sprintf("phase(%d)", byte(p))
}

// said is the response of a member.
type said byte

const (
	saidNothing said = iota
	saidYes
	saidReadOnly
	saidNo
	saidAck
)

type member struct {
	node coterie.NodeID
	said said
	work uint64 // its incarnation when the work began; noIncarnation if that does not matter
}

// membersOf returns the nodes as members that have not responded yet.
func membersOf(nodes []coterie.NodeID) []member {
	members := make([]member, len(nodes))
	for i, n := range nodes {
		members[i].node = n
	}
	return members
}

func (m *member) knowsIncarnations() bool {
	return m.work != noIncarnation && m.work != unknownIncarnation
}

// coord is a transaction that this node coordinates.
type coord struct {
	id       txn.ID
	phase    Phase
	members  []member
	left     int    // members whose response is awaited
	time     uint64 // the greatest time that a member proposed
	since    time.Time
	tries    int
	timer    timer.Timer
	finished func()   // called when all members have acknowledged the commit; may be nil
	ask      question // for the members that have not answered
}

func (t *coord) member(n coterie.NodeID) *member {
	for i := range t.members {
		if t.members[i].node == n {
			return &t.members[i]
		}
	}
	return nil
}

// waiting lists the members that have last said s.
func (t *coord) waiting(s said) (nodes []coterie.NodeID) {
	for _, m := range t.members {
		if m.said == s {
			nodes = append(nodes, m.node)
		}
	}
	return nodes
}

// Begin starts a transaction over the members. The application then does the work under the returned ID. Prepare or
// Abort must follow. Errors: the list is empty or names a node twice; coterie.ErrOverloaded.
func (c *Core) Begin(now time.Time, members []coterie.NodeID) (txn.ID, error) {
	c.now = now
	if len(members) == 0 {
		return "", fmt.Errorf("twophase: no participants")
	}
	if err := checkNodes(members); err != nil {
		return "", fmt.Errorf("twophase: participants: %w", err)
	}
	if !c.started {
		return "", fmt.Errorf("twophase: node is still starting: %w", coterie.ErrOverloaded)
	}
	if err := c.load.Check(members, c.cfg.MaxOpen); err != nil {
		return "", fmt.Errorf("twophase: %w", err)
	}
	return c.open(c.next, membersOf(members)).id, nil
}

// open begins the transaction with a number, which must be the next number. The coordinator tells participants that all
// transactions before its oldest open one are over. It keeps the members.
func (c *Core) open(seq uint64, members []member) *coord {
	if seq != c.next {
		panic(fmt.Sprintf("twophase: transaction %d begun out of order, expected %d", seq, c.next))
	}
	t := &coord{id: makeID(c.cfg.ID, position{c.epoch, seq}), phase: Working, since: c.now, members: members}
	c.next++
	c.coord.Put(t.id, t)
	for _, m := range members {
		c.load.Add(m.node)
	}
	return t
}

// Prepare asks the members for their votes. A [Decided] event follows within Config.PrepareTimeout. Errors:
// [txn.ErrUnknown] for an unknown ID, or an error if voting has already begun.
func (c *Core) Prepare(now time.Time, id txn.ID) error {
	c.now = now
	t := c.coord.Get(id)
	if t == nil {
		return fmt.Errorf("twophase: prepare %s: %w", id, txn.ErrUnknown)
	}
	if t.phase != Working {
		return fmt.Errorf("twophase: prepare %s: transaction is already %v", id, t.phase)
	}
	t.ask = newQuestion(id, position{c.epoch, c.oldest()}, t.members)
	c.awaitVotes(t)
	c.sendPrepare(t, false)
	return nil
}

// question is a Prepare as it is sent to the members.
type question struct {
	plain []byte // for nodes without incarnations; nil if there are none
	in    []byte // for the others
}

func newQuestion(id txn.ID, low position, members []member) (q question) {
	m := message{kind: kindPrepare, id: id, low: low, members: make([]coterie.NodeID, len(members)), work: make([]uint64, len(members))}
	var plain, in bool
	for i, mem := range members {
		m.members[i], m.work[i] = mem.node, mem.work
		known := mem.knowsIncarnations()
		plain, in = plain || !known, in || known
	}
	if in {
		m.kind = kindPrepareIn
		q.in = m.encode()
	}
	if plain {
		m.kind, m.work = kindPrepare, nil
		q.plain = m.encode()
	}
	return q
}

// to is the message for one member.
func (q *question) to(m *member) []byte {
	if m.knowsIncarnations() {
		return q.in
	}
	return q.plain
}

// asked is Prepare for a caller that has sent the question to the other nodes itself.
func (c *Core) asked(now time.Time, id txn.ID, q question) {
	c.now = now
	if t := c.coord.Get(id); t != nil && t.phase == Working {
		t.ask = q
		c.awaitVotes(t)
		c.sendPrepare(t, true)
	}
}

// awaitVotes begins to wait for the votes on a question.
func (c *Core) awaitVotes(t *coord) {
	t.phase, t.since, t.left = Voting, c.now, len(t.members)
	t.timer.Fire = func(time.Time) { c.remind(t) }
}

// oldest is the first transaction of this epoch that may still ask for votes.
func (c *Core) oldest() uint64 {
	for ; c.low < c.next; c.low++ {
		if t := c.coord.Get(makeID(c.cfg.ID, position{c.epoch, c.low})); t != nil && t.phase <= Voting {
			break
		}
	}
	return c.low
}

// sendPrepare asks the members that have not answered. It may overtake a save in progress: a question promises nothing,
// and the epoch in the ID is durable. If it was sent already, only this node's own part gets it.
func (c *Core) sendPrepare(t *coord, sent bool) {
	for i := range t.members {
		if m := &t.members[i]; m.said == saidNothing && (!sent || m.node == c.cfg.ID) {
			c.out.SendEarly(m.node, t.ask.to(m))
		}
	}
	next := c.now.Add(timer.Backoff(c.cfg.Resend, t.tries))
	if deadline := t.since.Add(c.cfg.PrepareTimeout); next.After(deadline) {
		next = deadline
	}
	c.timers.Set(&t.timer, next)
	t.tries++
}

// remind repeats the question, or gives up.
func (c *Core) remind(t *coord) {
	if c.now.Before(t.since.Add(c.cfg.PrepareTimeout)) {
		c.sendPrepare(t, false)
		return
	}
	c.decideAbort(t, t.waiting(saidNothing)[0], fmt.Sprintf("no vote within %v", c.cfg.PrepareTimeout))
}

// Abort aborts an undecided transaction. A [Decided] event follows. It returns [txn.ErrUnknown] if the transaction is
// unknown or already decided.
func (c *Core) Abort(now time.Time, id txn.ID, reason string) error {
	c.now = now
	t := c.coord.Get(id)
	if t == nil || t.phase == Committing {
		return fmt.Errorf("twophase: abort %s: %w", id, txn.ErrUnknown)
	}
	c.decideAbort(t, c.cfg.ID, reason)
	return nil
}

func (c *Core) onVote(from coterie.NodeID, m *message) error {
	node, at := m.node, m.at
	if err := c.checkMine(node, at); err != nil {
		return err
	}
	if c.voted != nil {
		c.voted(from)
	}
	t := c.coord.Get(m.id)
	if t == nil {
		if m.vote == txn.Yes { // presumed abort: an unknown transaction was either aborted, or committed and finished
			c.out.SendEarly(from, (&message{kind: kindResponse, id: m.id, outcome: aborted}).encode())
		}
		return nil
	}
	mem := t.member(from)
	switch {
	case t.phase == Committing && (mem == nil || m.vote == txn.Yes):
		return nil // repeated; a node that voted read-only is no longer a member
	case mem == nil:
		return fmt.Errorf("vote from a node that is not a participant")
	case t.phase == Working:
		return fmt.Errorf("vote before Prepare")
	case t.phase == Voting && (mem.said == saidOf(m.vote) || mem.said == saidReadOnly):
		return nil // repeated; a read-only voter that has crashed since knows nothing of the transaction when asked again
	case mem.said != saidNothing:
		return fmt.Errorf("vote conflicts with an earlier vote: %w", txn.ErrContradiction)
	case m.vote == txn.No:
		mem.said = saidNo
		c.decideAbort(t, from, m.reason)
		return nil
	case mem.work == unknownIncarnation:
		c.decideAbort(t, from, "participant did not respond before the work began, so part of the work may be lost in a restart")
		return nil
	}
	mem.said, t.time = saidOf(m.vote), max(t.time, m.time)
	t.left--
	if t.left == 0 {
		c.decideCommit(t)
	}
	return nil
}

func saidOf(v txn.Vote) said {
	switch v {
	case txn.Yes:
		return saidYes
	case txn.ReadOnly:
		return saidReadOnly
	default:
		return saidNo
	}
}

// decideCommit: the record is saved before the messages and the event leave, since they stand in its batch.
func (c *Core) decideCommit(t *coord) {
	c.out.Emit(Decided{ID: t.id, Committed: true, Time: clock.Timestamp{Time: t.time}})
	yes := t.waiting(saidYes)
	if len(yes) == 0 { // no member needs the decision (section 3)
		c.dropCoord(t)
		return
	}
	c.save(&record{kind: recordCommit, openTxn: openTxn{t.id, yes, t.time}})
	c.load.Remove(t.waiting(saidReadOnly)...)
	t.members = slices.DeleteFunc(t.members, func(m member) bool { return m.said != saidYes })
	t.phase, t.left, t.tries, t.ask = Committing, len(yes), 0, question{}
	t.timer.Fire = func(time.Time) { c.repeat(t) }
	c.repeat(t)
}

// repeat sends the decision to the members that have not acknowledged it.
func (c *Core) repeat(t *coord) {
	payload := (&message{kind: kindDecision, id: t.id, outcome: committed, time: t.time}).encode()
	for _, m := range t.members {
		if m.said == saidYes {
			c.out.Send(m.node, payload)
		}
	}
	c.timers.Set(&t.timer, c.now.Add(timer.Backoff(c.cfg.Resend, t.tries)))
	t.tries++
}

// decideAbort drops the transaction at once. Later inquiries get the response "aborted".
func (c *Core) decideAbort(t *coord, by coterie.NodeID, reason string) {
	payload := (&message{kind: kindDecision, id: t.id, outcome: aborted}).encode()
	for _, m := range t.members {
		if m.said == saidNothing || m.said == saidYes {
			c.out.SendEarly(m.node, payload)
			c.receivers.Add(c.now, m.node)
		}
	}
	c.out.Emit(Decided{ID: t.id, By: by, Reason: reason})
	c.dropCoord(t)
}

func (c *Core) dropCoord(t *coord) {
	c.timers.Set(&t.timer, time.Time{})
	c.coord.Delete(t.id)
	for _, m := range t.members {
		if m.said != saidAck {
			c.load.Remove(m.node)
		}
	}
}

func (c *Core) onAck(from coterie.NodeID, m *message) error {
	node, at := m.node, m.at
	if err := c.checkMine(node, at); err != nil {
		return err
	}
	t := c.coord.Get(m.id)
	if t == nil {
		return nil
	}
	mem := t.member(from)
	if mem == nil || t.phase != Committing || mem.said != saidYes && mem.said != saidAck {
		return fmt.Errorf("an acknowledgement without a decision: %w", txn.ErrContradiction)
	}
	if mem.said == saidYes {
		mem.said = saidAck
		c.load.Remove(from)
		t.left--
	}
	if t.left == 0 {
		c.saveLazily(recordEnd, t.id)
		c.dropCoord(t)
		if t.finished != nil {
			t.finished()
		}
	}
	return nil
}

// checkMine rejects a transaction that this node did not begin. A number that it has not reached yet means that its
// journal is lost: it then knows nothing of its decisions, and must not answer for them.
func (c *Core) checkMine(node coterie.NodeID, at position) error {
	if node != c.cfg.ID {
		return fmt.Errorf("the coordinator is %s: %w", node, txn.ErrUnknown)
	}
	if !at.before(position{c.epoch, c.next}) {
		return fmt.Errorf("transaction has not begun; %s may have lost its journal: %w", c.cfg.ID, txn.ErrUnknown)
	}
	return nil
}
