package paxos

import (
	"errors"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/quorum"
)

// ErrNotCaughtUp is returned by Reconfigure when a new member does not respond, or has not applied the chosen slots. The
// membership is unchanged. Check the new member's address, and that it runs with Config.Join. It is also returned when no
// quorum responds at the new addresses.
var ErrNotCaughtUp = errors.New("paxos: a new member has not caught up")

// probe finds out, before a configuration is proposed, whether its members run and have applied the chosen slots. A wrong name
// or address would otherwise end the cluster, because no quorum could take the change back.
type probe struct {
	state    *state
	conf     *configuration
	nominees []nominee
	until    instant // when to give up
	trial    bool    // a member has a new address, which the transport uses already
}

// nominee is a member of the next configuration. The question to it is the poll that precedes a ballot, because every version
// answers that and says how far it is. A nominee is ready while it has caught up and has answered lately.
type nominee struct {
	id     coterie.NodeID
	added  bool // the nominee is not a member yet
	needed bool // a quorum of the other nominees is not enough
	ready  bool
	vote   voteState // its state at its last answer, which a late handshake of a previous disk cannot change
	open   bool      // a question is not answered yet
	at     instant   // when it was asked; before the first question, the earliest time for it
	heard  instant   // when it last answered
	asked  uint64    // the leader's last chosen slot at the newest question
	before uint64    // the same at the previous question; a nominee that knows this slot has caught up
	knows  uint64
}

// probeTimeouts is how many election time-outs a new member may make no progress.
const probeTimeouts = 4

// newProbe returns the probe of a configuration. configured holds the addresses in Config.Voters.
func newProbe(st *state, conf *configuration, configured map[coterie.NodeID]string) *probe {
	p := &probe{state: st, conf: conf, until: st.now + probeTimeouts*st.cfg.ElectionTimeout}
	present := p.state.active()[0]
	moves := func(m Member) bool { return part.Untried(present.address(m.ID), m.Address, configured[m.ID]) }
	// The leader cannot try its own address. If the leader moves, every member that moves with it must therefore answer.
	leaderMoves := conf.has(p.state.cfg.ID) && moves(Member{p.state.cfg.ID, conf.address(p.state.cfg.ID)})
	for _, m := range conf.members {
		n := nominee{id: m.ID, added: !present.has(m.ID), needed: !present.has(m.ID) || leaderMoves && moves(m), before: p.state.chosen}
		n.ready = m.ID == p.state.cfg.ID
		if !n.ready && moves(m) {
			// A question in this batch would leave before the transport hears of the address, over the old connection.
			n.at = p.state.now + p.state.cfg.HeartbeatInterval
			p.trial = true
		}
		p.nominees = append(p.nominees, n)
	}
	return p
}

// expireAnswers ends the readiness of the nominees that have fallen silent.
func (p *probe) expireAnswers() {
	for i := range p.nominees {
		if n := &p.nominees[i]; n.id != p.state.cfg.ID && p.state.now > n.heard+p.state.cfg.ElectionTimeout {
			n.ready = false
		}
	}
}

// ask sends the questions that are due.
func (p *probe) ask(ballot Ballot) {
	for i := range p.nominees {
		n := &p.nominees[i]
		due := n.at
		if n.open {
			due += p.state.cfg.ElectionTimeout / 2
		}
		if n.id == p.state.cfg.ID || p.state.now < due {
			continue
		}
		if !n.open { // else the same question is repeated, so that a slow answer counts
			n.asked = p.state.chosen
		}
		n.open = true
		n.at = p.state.now
		p.state.net.send(n.id, &message{kind: kindPrepare, poll: true, ballot: ballot, first: n.asked + 1, chosen: p.state.chosen})
	}
}

// hear takes an answer, and reports whether it belongs to an open question.
func (p *probe) hear(from coterie.NodeID, m *message) bool {
	i := slices.IndexFunc(p.nominees, func(n nominee) bool { return n.id == from })
	if i < 0 {
		return false
	}
	n := &p.nominees[i]
	if !n.open || m.first != n.asked+1 {
		return false
	}
	n.open = false
	n.heard = p.state.now
	n.vote = p.state.outer.nomineeVote(n.id, n.added)
	if m.chosen > n.knows && !n.ready {
		p.until = p.state.now + probeTimeouts*p.state.cfg.ElectionTimeout
	}
	stillReady := n.ready && m.chosen >= n.knows // after a restart it may be loading again
	n.ready = stillReady || m.chosen >= n.before
	n.knows = max(n.knows, m.chosen)
	n.before = n.asked
	return true
}

// ready reports whether all needed nominees are ready, and the ready nominees can elect and replicate. A member that is
// unsure of its disk can do neither.
//
// Suppose that a adds b, whose address is mistyped. The new configuration needs both nodes, so no quorum could remove b again.
func (p *probe) ready() bool {
	read, write := p.conf.quorums.Read(), p.conf.quorums.Write()
	var elects, accepts quorum.Set
	for i := range p.nominees {
		n := &p.nominees[i]
		if !n.ready {
			if n.needed {
				return false
			}
			continue
		}
		switch max(n.vote, p.state.outer.nomineeVote(n.id, n.added)) {
		case voteCounts:
			elects |= read.Set(n.id)
			accepts |= write.Set(n.id)
		case votePending:
			return false
		case voteIgnored:
		}
	}
	return read.IsQuorum(elects) && write.IsQuorum(accepts)
}

// err says why the probe has failed.
func (p *probe) err() error {
	err := p.errNotReady(p.state.now - p.state.cfg.ElectionTimeout)
	if p.trial {
		err = fmt.Errorf("%w; check the new addresses, and start the nodes there first", err)
	}
	for _, m := range p.conf.members {
		if refusal := p.state.outer.refusal(m.ID); refusal != nil {
			err = fmt.Errorf("%w; %w", err, refusal)
		}
	}
	return err
}

// errNotReady names the nominees that are not ready. A nominee is silent if it has not answered since an instant.
func (p *probe) errNotReady(since instant) error {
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
	return fmt.Errorf("%w: no response from %q, still catching up: %q; the membership is unchanged", ErrNotCaughtUp, silent, late)
}
