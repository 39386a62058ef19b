package paxos

import (
	"errors"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/quorum"
)

// ErrNotCaughtUp is returned by Reconfigure when a new member does not answer, or has not applied the chosen
// slots. The members stay as they were. Check that the new member runs with Config.Join, and its address. It is also returned
// when no quorum answers at the new addresses.
var ErrNotCaughtUp = errors.New("paxos: a new member has not caught up")

// probe finds out, before a configuration is proposed, whether its members run and have applied the chosen slots. A wrong name
// or address would otherwise end the cluster, because no quorum could take the change back.
type probe struct {
	conf     *configuration
	nominees []nominee
	until    instant // when to give up
	trial    bool    // a member has a new address, which the transport uses already
}

// nominee is a member of the next configuration. The question to it is the poll that precedes a ballot, because every version
// answers that and says how far it is. A nominee is ready while it has caught up and has answered lately.
type nominee struct {
	id     coterie.NodeID
	added  bool // the nominee is no member yet
	needed bool // a quorum of the other nominees is not enough
	ready  bool
	open   bool    // a question is not answered yet
	at     instant // when it was asked; before the first question, the earliest time for it
	heard  instant // when it last answered
	asked  uint64  // the leader's last chosen slot at the newest question
	before uint64  // the same at the previous question; a nominee that knows this slot has caught up
	knows  uint64
}

// patience is how many election time-outs a new member may make no progress.
const patience = 4

func (c *Core) newProbe(conf *configuration) *probe {
	p := &probe{conf: conf, until: c.now + patience*c.cfg.ElectionTimeout}
	now := c.active()[0]
	moves := func(m Member) bool { return part.Untried(now.address(m.ID), m.Address, c.book.configured[m.ID]) }
	// The leader cannot try its own address. If the leader moves, every member that moves with it must therefore answer.
	leaderMoves := conf.has(c.cfg.ID) && moves(Member{c.cfg.ID, conf.address(c.cfg.ID)})
	for _, m := range conf.members {
		n := nominee{id: m.ID, added: !now.has(m.ID), needed: !now.has(m.ID) || leaderMoves && moves(m), before: c.chosen}
		n.ready = m.ID == c.cfg.ID
		if !n.ready && moves(m) {
			// A question in this batch would leave before the transport hears of the address, over the old connection.
			n.at, p.trial = c.now+c.cfg.HeartbeatInterval, true
		}
		p.nominees = append(p.nominees, n)
	}
	if p.trial {
		c.lead.contact.Outlast(p.until, c.cfg.ElectionTimeout)
	}
	return p
}

// probeMembers asks the nominees, and proposes the change or gives it up.
func (c *Core) probeMembers() {
	ch := c.lead.change
	if ch == nil || ch.probe == nil {
		return
	}
	p := ch.probe
	for i := range p.nominees {
		if n := &p.nominees[i]; n.ready && n.id != c.cfg.ID && c.now > n.heard+c.cfg.ElectionTimeout {
			n.ready = false
		}
	}
	switch {
	case c.ready(p):
		ch.probe = nil
		c.queueChange()
		return
	case c.now >= p.until:
		c.lead.change = nil
		err := p.err(c.now - c.cfg.ElectionTimeout)
		if p.trial {
			err = fmt.Errorf("%w; check the new addresses, and start the nodes there first", err)
		}
		for _, m := range p.conf.members {
			if refusal := c.peers.Refusal(m.ID); refusal != nil {
				err = fmt.Errorf("%w; %w", err, refusal)
			}
		}
		c.withdraw()
		c.out.Emit(Done{ID: ch.id, Err: err})
		return
	}
	for i := range p.nominees {
		n := &p.nominees[i]
		if n.id == c.cfg.ID || c.now < n.at || n.open && c.now < n.at+c.cfg.ElectionTimeout/2 {
			continue
		}
		if !n.open { // else the same question is repeated, so that a slow answer counts
			n.asked = c.chosen
		}
		n.open, n.at = true, c.now
		c.send(n.id, &message{kind: kindPrepare, poll: true, ballot: c.bid.ballot, first: n.asked + 1, chosen: c.chosen})
	}
}

// withdraw tells the transport that the members stay as they were.
func (c *Core) withdraw() {
	c.out.Emit(Nominated{Members: slices.Clone(c.confs.newest().members)})
	c.greetMembers()
}

// handleNominee takes the answer to a question of probeMembers.
func (c *Core) handleNominee(from coterie.NodeID, m *message) {
	ch := c.lead.change
	if ch == nil || ch.probe == nil {
		return
	}
	i := slices.IndexFunc(ch.probe.nominees, func(n nominee) bool { return n.id == from })
	if i < 0 {
		return
	}
	n := &ch.probe.nominees[i]
	if !n.open || m.first != n.asked+1 {
		return // the answer is late
	}
	n.open, n.heard = false, c.now
	if m.chosen > n.knows && !n.ready {
		ch.probe.until = c.now + patience*c.cfg.ElectionTimeout
	}
	n.ready = n.ready && m.chosen >= n.knows || m.chosen >= n.before // after a restart it may be loading again
	n.knows = max(n.knows, m.chosen)
	n.before = n.asked
	if c.ready(ch.probe) {
		c.probeMembers()
	}
}

// ready reports whether all needed nominees are ready, and the ready nominees can elect and replicate. A member that is
// unsure of its disk can do neither.
func (c *Core) ready(p *probe) bool {
	read, write := p.conf.quorums.Read(), p.conf.quorums.Write()
	var elects, accepts quorum.Set
	for i := range p.nominees {
		n := &p.nominees[i]
		g, greeted := c.peers.Find(n.id)
		if n.ready && n.added && !greeted && c.folder.Group != 0 {
			return false // only its greeting says whether it is unsure
		}
		if n.ready && c.says(n.id, unsure) {
			if n.added && g.Gated() {
				return false // one of the next questions makes it sure, see hearNomination
			}
			continue
		}
		if n.ready {
			elects |= read.Set(n.id)
			accepts |= write.Set(n.id)
		} else if n.needed {
			return false
		}
	}
	return read.IsQuorum(elects) && write.IsQuorum(accepts)
}

// err names the nominees that are not ready. A nominee is silent if it has not answered since an instant.
func (p *probe) err(since instant) error {
	var silent, late []coterie.NodeID
	for i := range p.nominees {
		switch n := &p.nominees[i]; {
		case n.ready:
		case n.heard < since:
			silent = append(silent, n.id)
		default:
			late = append(late, n.id)
		}
	}
	return fmt.Errorf("%w: no answer from %q, too slow %q; the members stay as they were", ErrNotCaughtUp, silent, late)
}
