package paxoscommit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/recent"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// part is a transaction in which the resource of this node takes part.
type part struct {
	id        txn.ID
	phase     phase
	members   []coterie.NodeID
	route     route
	outcome   uint64         // its vote
	logged    bool           // the journal has the vote
	first     bool           // no earlier incarnation can have voted
	announcer coterie.NodeID // waits for the acknowledgement; empty before the decision
	retry     retry
}

func (p *part) vote() *message {
	return &message{kind: kindVote, id: p.id, members: p.members, route: p.route, number: p.outcome}
}

func (c *Core) newPart(id txn.ID) *part {
	p := &part{id: id}
	p.retry.Fire = func(time.Time) {
		if p.phase == working {
			c.settle(p, aborted)
		} else {
			c.sendVote(p)
		}
	}
	c.parts[id] = p
	return p
}

// beginClose votes No for the running calls of Prepare, so that their coordinators need not wait. Voted keeps that promise.
func (c *Core) beginClose(now time.Time) {
	c.advance(now)
	c.closing = true
	for _, id := range slices.Sorted(maps.Keys(c.parts)) {
		if p := c.parts[id]; p.phase == voting {
			c.reject(id, shutdown.Reason, p.first)
		}
	}
}

// drained reports whether the node can stop without leaving a transaction prepared in its resource.
func (c *Core) drained() bool {
	for _, p := range c.parts {
		if p.phase == voting || p.phase == prepared || p.phase == settling {
			return false
		}
	}
	return true
}

// Enlist is the core's part of [Node.Enlist].
func (c *Core) Enlist(now time.Time, id txn.ID) error {
	c.advance(now)
	_, _, _, ok := txnid.Parse(id)
	switch p := c.parts[id]; {
	case p != nil && p.phase == working:
		return nil
	case p != nil || !ok || c.finished.mayHave(id):
		return unexpected("work", id)
	case len(c.parts) >= c.cfg.MaxOpen:
		return fmt.Errorf("paxoscommit: %d open transactions reach Config.MaxOpen: %w", len(c.parts), coterie.ErrOverloaded)
	}
	c.wakeAfter(&c.newPart(id).retry, c.cfg.WorkTimeout)
	return nil
}

// Recover takes the transactions that the resource found prepared after a restart. It aborts those without a vote, so
// the list must not have the transactions of another node.
func (c *Core) Recover(now time.Time, ids []txn.ID) {
	c.advance(now)
	for _, id := range ids {
		if _, _, _, ok := txnid.Parse(id); ok && c.parts[id] == nil && !c.finished.afterVote(id) {
			c.settle(c.newPart(id), aborted)
		}
	}
}

func (c *Core) onPrepare(m *message) {
	p := c.parts[m.id]
	switch {
	case p != nil && p.phase != working:
	case m.number != 0 && m.number != c.epoch:
		c.reject(m.id, "it restarted after the work began", false)
	case p == nil && c.finished.mayHave(m.id):
		c.reject(m.id, "it has already ended the transaction", false)
	case p == nil && len(c.parts) >= c.cfg.MaxOpen:
		c.reject(m.id, "it has reached Config.MaxOpen", false)
	default:
		if p == nil {
			p = c.newPart(m.id)
		}
		p.phase, p.members, p.route, p.first = voting, m.members, m.route, m.number != 0
		c.stop(&p.retry)
		if c.closing {
			c.voteNo(p, shutdown.Reason)
		} else {
			c.emit(PrepareAsked{p.id})
		}
	}
}

func (c *Core) voteNo(p *part, reason string) {
	c.reject(p.id, reason, p.first)
	c.settle(p, aborted)
}

func (c *Core) reject(id txn.ID, reason string, neverVoted bool) {
	m := message{kind: kindReject, id: id, text: wire.Clip(reason, maxReason)}
	if neverVoted {
		m.number = 1
	}
	c.sendEarly(coordinatorOf(id), &m)
	c.receivers.Add(c.now, coordinatorOf(id))
}

// Voted takes the response to PrepareAsked: the vote, the proposed time or zero, and the reason for a No.
// The error is txn.ErrUnknown.
func (c *Core) Voted(now time.Time, id txn.ID, vote txn.Vote, proposed clock.Timestamp, reason string) error {
	c.advance(now)
	switch p := c.parts[id]; {
	case p == nil || p.phase != voting:
		return unexpected("vote", id)
	case p.announcer != "": // the instance was closed meanwhile
		c.settle(p, aborted)
	case c.closing: // also for ReadOnly: the coordinator may have aborted without a ballot, and the acceptors would commit
		c.voteNo(p, shutdown.Reason)
	case vote != txn.Yes && vote != txn.ReadOnly:
		c.voteNo(p, cmp.Or(reason, "it voted no"))
	default:
		p.phase, p.outcome, p.logged = prepared, proposed.Time+1, vote == txn.Yes
		if p.logged {
			c.save(p.vote(), 0)
		}
		c.sendVote(p)
	}
	return nil
}

// sendVote first uses the route of the coordinator. Each repetition goes to all acceptors and names the next leader.
func (c *Core) sendVote(p *part) {
	m := p.vote()
	m.route.leader = (p.route.leader + p.retry.tries) % len(c.cfg.Acceptors)
	for i, a := range c.cfg.Acceptors {
		if p.retry.tries > 0 || p.route.acceptors&(1<<i) != 0 {
			c.send(a, m)
		}
	}
	c.retryLater(&p.retry)
}

func (c *Core) onDecision(from coterie.NodeID, m *message) {
	if r := c.runs[m.id]; r != nil {
		c.onOutcome(r, m.number)
	}
	p := c.parts[m.id]
	if p == nil {
		if m.number != aborted || c.finished.afterVote(m.id) {
			c.sendAck(from, m.id)
			return
		}
		if len(c.parts) >= 2*c.cfg.MaxOpen {
			return // the decision comes again
		}
		p = c.newPart(m.id) // the resource may have work without an Enlist
	}
	p.announcer = from
	switch {
	case p.phase == working:
		c.settle(p, aborted)
	case p.phase == prepared && p.logged:
		c.settle(p, m.number)
	case p.phase == prepared: // read-only
		c.finish(p)
	}
}

func (c *Core) settle(p *part, outcome uint64) {
	p.phase = settling
	c.stop(&p.retry)
	c.emit(SettleAsked{p.id, outcome != aborted, clock.Timestamp{Time: max(outcome, 1) - 1}})
}

// Settled takes the response to SettleAsked. The error is txn.ErrUnknown.
func (c *Core) Settled(now time.Time, id txn.ID) error {
	c.advance(now)
	switch p := c.parts[id]; {
	case p == nil || p.phase != settling:
		return unexpected("Settled", id)
	case p.logged:
		p.phase = settled
		c.save(&message{kind: kindAck, id: id}, linger)
		c.journal.settled = append(c.journal.settled, p)
	default:
		c.finish(p)
	}
	return nil
}

func (c *Core) finish(p *part) {
	c.stop(&p.retry)
	delete(c.parts, p.id)
	c.finished.add(p.id, p.outcome != aborted)
	if p.announcer != "" {
		c.sendAck(p.announcer, p.id)
	}
}

func (c *Core) sendAck(to coterie.NodeID, id txn.ID) {
	c.send(to, &message{kind: kindAck, id: id})
	c.receivers.Add(c.now, to)
}

const maxFinished = 1 << 16

// finished remembers the transactions that this incarnation has ended, so that it never votes twice.
type finished struct {
	voted   recent.Map[bool]             // true after a vote; otherwise late work may still need an Abort
	dropped map[coterie.NodeID][2]uint64 // the greatest epoch and number that have left voted
}

func (f *finished) add(id txn.ID, voted bool) {
	if oldest, _ := f.voted.Put(id, voted); oldest != "" && !f.mayHave(oldest) {
		node, epoch, seq, _ := txnid.Parse(oldest)
		f.dropped[node] = [2]uint64{epoch, seq}
	}
}

func (f *finished) afterVote(id txn.ID) bool {
	voted, _ := f.voted.Get(id)
	return voted
}

func (f *finished) mayHave(id txn.ID) bool {
	node, epoch, seq, _ := txnid.Parse(id)
	dropped := f.dropped[node]
	return f.voted.Has(id) || slices.Compare([]uint64{epoch, seq}, dropped[:]) <= 0
}
