package raft

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// handover is a leadership transfer in progress (thesis §3.10). It first waits for a fit voter, while proposals go on.
type handover struct {
	id       uint64
	wanted   coterie.NodeID // by the call; "" for any voter
	target   coterie.NodeID // the fit voter; once it is set, proposals are refused
	deadline instant        // the end of the present step; 0 if no transfer is in progress
	sent     bool
}

func (h *handover) pending() bool { return h.deadline != 0 }

// Errors of the administration of a cluster, beside coterie.ErrNotLeader and coterie.ErrUnknownOutcome.
var (
	// ErrTransferFailed is returned when the target was not fit, or did not take over, within an election timeout; the leader
	// stays.
	ErrTransferFailed = errors.New("raft: the target of the transfer did not take over")
	// ErrBusy is returned while another transfer or change of members is in progress, or when the leader has just been
	// elected. Nothing was done. Retry.
	ErrBusy = errors.New("raft: another change is under way")
	// ErrNotCaughtUp is returned by Promote for a learner that has not applied the log: as a voter it would
	// only hold up the others. Retry.
	ErrNotCaughtUp = errors.New("raft: the learner has not caught up")
	// ErrRemoved is returned by a node that was removed from its cluster; nothing was done. Ask another node.
	ErrRemoved = fmt.Errorf("raft: this node is no member of the cluster any more: %w", coterie.ErrClosed)
	// ErrTooLarge is returned for a command over Config.MaxCommandBytes; nothing was done.
	ErrTooLarge = fmt.Errorf("raft: command %w", coterie.ErrTooLarge)
)

// Done is an event, the answer to Transfer, Reconfigure and UnsafeRecover.
type Done = consensus.Done

func (c *Core) finish(id uint64, err error) {
	if id != 0 {
		c.out.Emit(Done{ID: id, Err: err})
	}
}

// Transfer hands leadership to a voter, or to the fit voter that is furthest in the log if target is empty. A voter is fit if it
// has answered lately and has applied the log. The leader waits up to one election time-out for that. Then it refuses proposals
// until the target has the whole log, and tells the target to campaign at once. The answer is a Done with the id.
func (c *Core) Transfer(now time.Time, id uint64, target coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	l := c.lead
	possible := func(p *peer) bool {
		return p.eligible() && (p.id == target || target == "" && p != l.self && !p.presence.closed)
	}
	switch {
	case l == nil:
		c.finish(id, c.notLeader())
	case l.transfer.pending():
		c.finish(id, ErrBusy)
	case !slices.ContainsFunc(l.peers, possible):
		c.finish(id, fmt.Errorf("%w: %q is no voter that could lead", ErrInvalidChange, target))
	case target == c.cfg.ID:
		c.finish(id, nil)
	default:
		c.beginHandover(id, target)
	}
}

func (c *Core) beginHandover(id uint64, wanted coterie.NodeID) {
	c.noteWork()
	c.lead.transfer = handover{id: id, wanted: wanted, deadline: c.now + c.cfg.ElectionTimeout}
	c.metrics.Transfers++
	c.tryTransfer()
}

// successor returns the fit voter that the transfer can go to, "" if there is none yet.
func (c *Core) successor() coterie.NodeID {
	wanted := c.lead.transfer.wanted
	if wanted == "" {
		return c.furthest()
	}
	if p := c.lead.find(wanted); p != nil && p.eligible() && c.fit(p) {
		return wanted
	}
	return ""
}

// tryTransfer tells the target to campaign as soon as it has the whole log. From then on the target may be elected at
// any time, regardless of the promises of the others. The lease of this term is void for good, because the message may
// be late.
func (c *Core) tryTransfer() {
	l := c.lead
	if l.transfer.target == "" {
		if l.transfer.target = c.successor(); l.transfer.target == "" {
			return
		}
		l.transfer.deadline = c.now + c.cfg.ElectionTimeout
	}
	p := l.find(l.transfer.target)
	if p == nil {
		c.endTransfer(ErrTransferFailed)
		return
	}
	if l.transfer.sent || p.match < c.log.last() {
		return
	}
	l.transfer.sent, l.transfer.deadline = true, c.now+c.cfg.ElectionTimeout // on a slow link each step takes long
	l.voidLease = true
	c.send(p.id, &message{kind: kindTimeoutNow, term: c.term})
}

// endTransfer takes up leading again.
func (c *Core) endTransfer(err error) {
	id := c.lead.transfer.id
	c.lead.transfer = handover{}
	// Each attempt stops all proposals for an election timeout.
	c.lead.stayUntil = c.now + 10*c.cfg.ElectionTimeout
	c.finish(id, err)
}

// preferOther hands leadership to a voter of a higher priority that is fit.
func (c *Core) preferOther() {
	l := c.lead
	me, ok := c.conf.Find(c.cfg.ID)
	if !ok || l.transfer.pending() || c.committed < l.begin || c.conf.Joint() || c.now < l.stayUntil {
		return
	}
	best, priority := coterie.NodeID(""), me.Priority
	for _, p := range l.peers {
		m, ok := c.conf.Find(p.id)
		if ok && p != l.self && p.eligible() && m.Priority > priority && c.fit(p) {
			best, priority = p.id, m.Priority
		}
	}
	if best != "" {
		c.beginHandover(0, best)
	}
}
