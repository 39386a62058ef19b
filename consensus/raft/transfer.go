package raft

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Transfer transfers leadership to target, or to the eligible voter with the longest log if target is empty. A voter is
// eligible if it has responded recently and has applied the log. The leader waits up to one election timeout for that. Then
// it rejects proposals, sends the target the rest of the log, and tells it to start an election. The result is a [Done] event
// with the id.
func (c *Core) Transfer(now time.Time, id uint64, target coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	switch l := c.server.lead; {
	case l == nil:
		c.state.finish(id, c.state.notLeader())
	case l.handover.pending():
		c.state.finish(id, ErrBusy)
	case !l.handover.possible(target):
		c.state.finish(id, fmt.Errorf("%w: %q is not a voter that could lead", ErrInvalidChange, target))
	case target == c.state.cfg.ID:
		c.state.finish(id, nil)
	default:
		l.noteWork()
		l.handover.begin(id, target)
	}
}

// handover transfers the leadership (thesis §3.10), one attempt at a time. An attempt has three steps of one election time-out each:
//  1. Wait for a fit voter, while proposals go on.
//  2. Refuse proposals, until that voter has the whole log.
//  3. Tell it to campaign.
type handover struct {
	state   *state
	net     *messenger
	peers   *tracker
	contact *quorumContact

	handoverAttempt
	stayUntil instant // after a failed attempt no voter is preferred until then
}

type handoverAttempt struct {
	id       uint64
	wanted   coterie.NodeID // the voter that the call names; "" for any voter
	target   coterie.NodeID // the fit voter, from step 2 on
	deadline instant        // the end of the present step; 0 if no attempt is in progress
	sent     bool           // step 3 has begun
}

func (h *handover) pending() bool { return h.deadline != 0 }

// possible reports whether a voter could take over. "" stands for any other voter.
func (h *handover) possible(wanted coterie.NodeID) bool {
	return slices.ContainsFunc(h.peers.all, func(p *peer) bool {
		if wanted == "" {
			return p.eligible() && p != h.peers.self && !p.presence.closed
		}
		return p.eligible() && p.id == wanted
	})
}

func (h *handover) begin(id uint64, wanted coterie.NodeID) {
	h.handoverAttempt = handoverAttempt{id: id, wanted: wanted, deadline: h.state.now + h.state.cfg.ElectionTimeout}
	h.state.metrics.Transfers++
	h.proceed()
}

// successor returns the fit voter that the transfer can go to, "" if there is none yet.
func (h *handover) successor() coterie.NodeID {
	if h.wanted == "" {
		return h.peers.furthest()
	}
	if p := h.peers.find(h.wanted); p != nil && p.eligible() && h.peers.fit(p) {
		return h.wanted
	}
	return ""
}

// proceed takes the steps that have become possible.
func (h *handover) proceed() {
	if h.target == "" {
		h.target = h.successor()
		if h.target == "" {
			return
		}
		h.deadline = h.state.now + h.state.cfg.ElectionTimeout
	}
	p := h.peers.find(h.target)
	if p == nil {
		h.fail()
		return
	}
	if h.sent || p.match < h.state.log.last() {
		return
	}
	h.sent = true
	h.deadline = h.state.now + h.state.cfg.ElectionTimeout
	h.contact.voidLease()
	h.net.send(p.id, &message{kind: kindTimeoutNow, term: h.state.term})
}

func (h *handover) tick() {
	if h.pending() && h.state.now >= h.deadline {
		h.fail()
	}
}

// fail ends the attempt. The leader takes proposals again.
func (h *handover) fail() {
	h.state.finish(h.id, ErrTransferFailed)
	h.handoverAttempt = handoverAttempt{}
	// Each attempt stops all proposals for an election timeout.
	h.stayUntil = h.state.now + 10*h.state.cfg.ElectionTimeout
}

// preferred returns a fit voter of a higher priority that should take over now, or "".
func (h *handover) preferred() (best coterie.NodeID) {
	me, ok := h.state.conf.Find(h.state.cfg.ID)
	if !ok || h.pending() || !h.peers.committedOwnEntry() || h.state.conf.Joint() || h.state.now < h.stayUntil {
		return ""
	}
	priority := me.Priority
	for _, p := range h.peers.all {
		m, ok := h.state.conf.Find(p.id)
		if ok && m.Priority > priority && p.eligible() && h.peers.fit(p) {
			best = p.id
			priority = m.Priority
		}
	}
	return best
}
