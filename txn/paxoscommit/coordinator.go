package paxoscommit

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/timer"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// phase is the progress of a coordinator or a participant.
type phase byte

const (
	working  phase = iota // the application does its work
	asking                // coordinator: waits for the incarnations, before the work
	voting                // coordinator: waits for the decision; participant: waits for the vote of the resource
	closing               // coordinator: asks the acceptors to abort the missing votes
	prepared              // participant: in doubt
	settling              // participant: the resource commits or aborts
	settled               // participant: the record of the end waits
)

// run is a transaction that this node coordinates. The coordinator saves nothing about it.
type run struct {
	id           txn.ID
	seq          uint64
	phase        phase
	members      []coterie.NodeID
	incarnations []uint64 // the incarnation of each member before the work; 0 if unknown
	route        route
	deadline     time.Time // the end of the phase
	abandonAt    time.Time // zero before the Prepare
	reason       string
	retry        retry
}

// silent returns the members that have not named their incarnations.
func (r *run) silent() (nodes []coterie.NodeID) {
	for i, n := range r.members {
		if r.incarnations[i] == 0 {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// Begin starts a transaction. The event Begun follows when all participants have named their incarnations. If some
// participant is silent for Config.PrepareTimeout, Decided follows instead. Errors: a wrong list, coterie.ErrOverloaded.
func (c *Core) Begin(now time.Time, participants []coterie.NodeID) (txn.ID, error) {
	r, err := c.newRun(now, participants)
	if err != nil {
		return "", err
	}
	for _, n := range r.members {
		p := c.peer(n)
		p.waiting = append(p.waiting, r)
	}
	c.enter(r, asking)
	return r.id, nil
}

// Commit is Begin and Prepare for a transaction without work. It does not ask for incarnations.
func (c *Core) Commit(now time.Time, participants []coterie.NodeID) (txn.ID, error) {
	r, err := c.newRun(now, participants)
	if err != nil {
		return "", err
	}
	return r.id, c.Prepare(now, r.id)
}

func (c *Core) newRun(now time.Time, members []coterie.NodeID) (*run, error) {
	c.advance(now)
	if err := checkNodes("participants", members, MaxParticipants); err != nil {
		return nil, err
	}
	if err := c.unfinished.Check(members, c.cfg.MaxOpen); err != nil {
		return nil, fmt.Errorf("paxoscommit: %w", err)
	}
	c.unfinished.Add(members...)
	r := &run{id: c.nextID(), seq: c.next, members: slices.Clone(members), incarnations: make([]uint64, len(members))}
	r.retry.Fire = func(time.Time) { c.drive(r) }
	c.runs[r.id] = r
	c.next++
	return r, nil
}

func unexpected(call string, id txn.ID) error {
	return fmt.Errorf("paxoscommit: transaction %q expects no %s: %w", id, call, txn.ErrUnknown)
}

func (c *Core) onIncarnation(from coterie.NodeID, m *message) {
	node, epoch, seq, _ := txnid.Parse(m.id)
	if node != c.cfg.ID || epoch != c.epoch {
		return
	}
	c.started = true // the question left after the epoch was durable
	p := c.peer(from)
	p.answered = max(p.answered, seq)
	for ; len(p.waiting) > 0 && p.waiting[0].seq < seq; p.waiting = p.waiting[1:] {
		r := p.waiting[0]
		r.incarnations[slices.Index(r.members, from)] = m.number
		if !slices.Contains(r.incarnations, 0) {
			r.phase = working
			c.stop(&r.retry)
			c.emit(Begun{r.id})
		}
	}
}

// Prepare asks for the votes after the work. The event Decided or Abandoned follows. The error is txn.ErrUnknown.
func (c *Core) Prepare(now time.Time, id txn.ID) error {
	c.advance(now)
	r := c.runs[id]
	if r == nil || r.phase != working {
		return unexpected("Prepare", id)
	}
	r.route = c.chooseRoute()
	r.abandonAt = now.Add(r.route.timeout)
	c.enter(r, voting)
	return nil
}

// leastTimeout is the time that a coordinator gives the acceptors for a decision, beside twice Config.PrepareTimeout.
const leastTimeout = 10 * time.Minute

// chooseRoute picks the F+1 acceptors that answered most recently, so that a dead acceptor delays few transactions.
func (c *Core) chooseRoute() route {
	var answered [MaxAcceptors]uint64
	order := make([]int, 0, MaxAcceptors)
	for i, a := range c.cfg.Acceptors {
		order, answered[i] = append(order, i), c.peer(a).answered
	}
	if c.rank >= 0 {
		answered[c.rank] = math.MaxUint64
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(answered[b], answered[a]) })
	chosen := route{leader: order[0], timeout: min(leastTimeout/time.Second+2*(c.cfg.PrepareTimeout/time.Second), maxTimeout) * time.Second}
	for _, i := range order[:len(order)/2+1] {
		chosen.acceptors |= 1 << i
	}
	return chosen
}

// Abort tries to abort a transaction. After Prepare it may still commit. The event Decided has the outcome.
// The error is txn.ErrUnknown.
func (c *Core) Abort(now time.Time, id txn.ID, reason string) error {
	c.advance(now)
	r := c.runs[id]
	if r == nil {
		return unexpected("Abort", id)
	}
	c.abort(r, reason, false)
	return nil
}

func (c *Core) onReject(from coterie.NodeID, m *message) {
	if r := c.runs[m.id]; r != nil && slices.Contains(r.members, from) {
		c.abort(r, fmt.Sprintf("%s refused: %s", from, m.text), m.number == 1)
	}
}

// abort needs no ballot if it is certain that some participant never votes.
func (c *Core) abort(r *run, reason string, certain bool) {
	r.reason = cmp.Or(r.reason, reason)
	switch {
	case r.phase == asking:
		// No member has work. The abort only counts against the silent members, until they answer. Otherwise the runs of
		// a dead member would take the places of its partners again and again.
		c.announce(r.id, r.silent(), aborted, 0)
	case certain || r.phase == working:
		c.announce(r.id, r.members, aborted, 0)
	case r.phase != closing:
		c.enter(r, closing)
	}
}

func (c *Core) enter(r *run, next phase) {
	r.phase, r.deadline, r.retry.tries = next, c.now.Add(c.cfg.PrepareTimeout), 0
	c.drive(r)
}

// drive sends or repeats the messages of the current phase.
func (c *Core) drive(r *run) {
	left := r.deadline.Sub(c.now)
	switch {
	case r.abandoned(c.now):
		c.endRun(r, aborted)
		return
	case r.phase == closing:
		leader := c.cfg.Acceptors[(r.route.leader+r.retry.tries)%len(c.cfg.Acceptors)]
		c.sendEarly(leader, &message{kind: kindClose, id: r.id, members: r.members, route: r.route})
		c.retryLater(&r.retry)
		return
	case left <= 0 && r.phase == asking:
		c.abort(r, fmt.Sprintf("%s did not answer within %v", r.silent()[0], c.cfg.PrepareTimeout), true)
		return
	case left <= 0:
		c.abort(r, "", false)
		return
	}
	for i, n := range r.members {
		if r.phase == voting {
			c.sendEarly(n, &message{kind: kindPrepare, id: r.id, members: r.members, route: r.route, number: r.incarnations[i]})
		} else if r.incarnations[i] == 0 {
			c.contact(n).ask = true
		}
	}
	if r.retry.tries > 0 {
		for _, a := range c.cfg.Acceptors {
			c.contact(a).ask = true // for chooseRoute
		}
	}
	c.wakeAfter(&r.retry, min(left, timer.Backoff(c.cfg.Resend, r.retry.tries)))
	r.retry.tries++
}

// abandoned reports whether the acceptors may have forgotten the transaction. They would then decide it a second time,
// and could report an abort after a commit.
func (r *run) abandoned(now time.Time) bool {
	return !r.abandonAt.IsZero() && deadline.Passed(now, r.abandonAt)
}

// onOutcome takes the decision of the acceptors. The coordinator repeats an abort, to learn which participants do not
// acknowledge. It then rejects their transactions at Config.MaxOpen, which also bounds the decisions at the acceptors.
// A participant bounds its commits itself, because it keeps each until the acknowledgement.
func (c *Core) onOutcome(r *run, outcome uint64) {
	if outcome == aborted && !r.abandoned(c.now) {
		c.announce(r.id, r.members, aborted, 0)
	} else {
		c.endRun(r, outcome)
	}
}

func (c *Core) endRun(r *run, outcome uint64) {
	c.unfinished.Remove(r.members...)
	c.stop(&r.retry)
	delete(c.runs, r.id)
	if r.phase == asking {
		for _, n := range r.members {
			p := c.peer(n)
			if i := slices.Index(p.waiting, r); i >= 0 { // usually near the front, because the oldest runs time out first
				copy(p.waiting[1:], p.waiting[:i])
				p.waiting = p.waiting[1:]
			}
		}
	}
	switch {
	case r.abandoned(c.now):
		c.emit(Abandoned{r.id})
	case outcome == aborted:
		c.emit(Decided{ID: r.id, Reason: cmp.Or(r.reason, "a vote was missing after Config.PrepareTimeout")})
	default:
		c.emit(Decided{ID: r.id, Committed: true, Time: clock.Timestamp{Time: outcome - 1}})
	}
}
