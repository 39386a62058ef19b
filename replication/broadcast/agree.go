package broadcast

import (
	"fmt"
	"math/bits"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// The total order is a sequence of rounds, each decided by consensus (Chandra and Toueg 1996, §7). Each round decides a
// cut: for each origin, the number of its messages that are delivered by the end of the round. A node delivers the
// messages between two cuts in the order of origins and numbers. So a cut takes a few bytes for any number of messages,
// and no message can stand in two rounds. A proposer puts into a cut only what a majority has on disk.
//
// The consensus is Paxos (Lamport 2001) with one ballot for all rounds and one round in progress at a time. The owner
// of the ballot proposes until another node has waited too long and asks for a promise of a higher ballot. Node i of n
// owns the ballots that are i modulo n. The first node owns ballot 0 in its first incarnation only. Ballot 0 needs no
// promises.

// agree is the state of the agreement.
type agree struct {
	base    uint64 // the rounds through base are forgotten
	baseCut []uint64
	decided uint64
	cuts    [][]uint64 // the cuts of the rounds from base+1 to decided
	walked  uint64     // all messages of the rounds up to it were delivered

	promised uint64
	accepted accepted
	seen     uint64 // the highest ballot heard of

	leading, electing bool
	promises          uint64     // the nodes that have promised
	reports           []accepted // the proposals that those nodes had accepted
	learn             uint64     // the most rounds that one of those nodes knew to be decided
	learnFrom         int        // the node that reported learn
	proposal          []uint64   // in progress in round decided+1
	votes             uint64
	repeatAt          time.Time // when to ask again
	askAt, suspectAt  time.Time // not leading: when to ask for a decision, and when to elect
	failedElections   int       // elections in vain
}

func (a *agree) init(n int) {
	a.baseCut, a.reports = make([]uint64, n), make([]accepted, n)
}

func (c *Core) owner(ballot uint64) int { return int(ballot % uint64(len(c.peers))) }

func (c *Core) beginAgree() {
	a := &c.agree
	if c.cfg.Order != Total {
		return
	}
	a.walked = a.base
	for i, n := range a.baseCut { // with Confirm, these messages were skipped and are not confirmed
		if l := &c.ledgers[i]; l.delivered < n {
			c.miss(i, l.delivered+1, n)
		}
	}
	if a.seen = c.firstBallot(); c.self == 0 && !c.replayed && a.seen == 0 {
		a.leading = true
		c.save(c.encodeBallot(kindPrepare, 0)) // so that the next incarnation knows that it is not the first
	} else if c.owner(a.promised) == c.self {
		a.suspectAt, a.askAt = c.now, c.now
	}
}

// stepAgree takes a message of the agreement.
func (c *Core) stepAgree(from int, m *message, payload []byte) {
	switch m.kind {
	case kindPrepare:
		c.onPrepare(from, m, payload)
	case kindPromise:
		c.onPromise(from, m)
	case kindPropose:
		c.onPropose(from, m, payload)
	case kindAccepted:
		c.onAccepted(from, m)
	case kindReject:
		c.onReject(m)
	case kindDecide:
		c.onDecide(from, m, payload)
	case kindNeed:
		c.onNeed(from, m)
	case kindJump:
		c.onJump(m, payload)
	}
}

// checkAgree returns an error for a ballot that its sender does not own.
func (c *Core) checkAgree(from int, m *message) error {
	if (m.kind == kindPrepare || m.kind == kindPropose) && (c.owner(m.ballot) != from || from == c.self) {
		return fmt.Errorf("ballot %d: %w", m.ballot, wire.ErrMalformed)
	}
	if (m.kind == kindPropose || m.kind == kindDecide) && m.round == 0 {
		return fmt.Errorf("round 0: %w", wire.ErrMalformed)
	}
	return nil
}

// elect asks for promises of a higher ballot (phase 1).
func (c *Core) elect() {
	a := &c.agree
	n := uint64(len(c.peers))
	ballot := max(a.promised, a.seen) + 1
	ballot += (uint64(c.self) + n - ballot%n) % n
	if ballot > maxNumber {
		return
	}
	a.promised = ballot
	c.metrics.Elections++
	a.failedElections++
	a.electing, a.leading, a.proposal = true, false, nil
	a.promises, a.learn = 0, 0
	clear(a.reports)
	prepare := c.encodeBallot(kindPrepare, a.promised)
	c.save(prepare)
	c.sendOthers(prepare, 0)
	c.out.Send(c.cfg.ID, c.encodePromise())
	a.repeatAt = c.now.Add(c.cfg.Resend)
}

// follow stops leading, and waits again for the node that leads.
func (c *Core) follow() {
	a := &c.agree
	a.leading, a.electing, a.proposal = false, false, nil
	a.suspectAt, a.askAt = time.Time{}, time.Time{}
}

func (c *Core) onPrepare(from int, m *message, payload []byte) {
	a := &c.agree
	a.seen = max(a.seen, m.ballot)
	if m.ballot < a.promised {
		c.out.Send(c.peers[from], c.encodeBallot(kindReject, a.promised))
		return
	}
	if m.ballot > a.promised {
		c.follow()
		a.promised = m.ballot
		c.save(payload)
	}
	c.out.Send(c.peers[from], c.encodePromise())
}

func (c *Core) onPromise(from int, m *message) {
	a := &c.agree
	if !a.electing || m.ballot != a.promised {
		return
	}
	a.promises |= 1 << from
	a.reports[from] = m.inner
	if m.round > a.learn {
		a.learn, a.learnFrom = m.round, from
	}
	if c.elected(a.promises, a.reports) {
		a.electing, a.leading, a.failedElections = false, true, 0
		a.repeatAt = c.now.Add(c.cfg.Resend)
		if a.learn > a.decided {
			c.out.Send(c.peers[a.learnFrom], c.encodeBallot(kindNeed, a.decided))
		}
	}
}

// propose begins the next round (phase 2) if this node leads, knows all decided rounds, and has something to propose.
// It proposes the cut that a promise reported as accepted in this round, or else a cut with new messages.
func (c *Core) propose() {
	a := &c.agree
	if !a.leading || a.proposal != nil || a.learn > a.decided || c.full() {
		return
	}
	var best accepted
	for _, r := range a.reports {
		if r.cut != nil && r.round == a.decided+1 && (best.cut == nil || r.ballot > best.ballot) {
			best = r
		}
	}
	cut := best.cut
	if cut == nil {
		if !c.unordered() {
			return
		}
		cut = c.readyCut()
	}
	a.proposal, a.votes = cut, 0
	a.accepted = accepted{round: a.decided + 1, ballot: a.promised, cut: cut}
	payload := c.encodeCut(kindPropose, cut, a.promised, a.decided+1)
	c.save(payload)
	c.sendOthers(payload, 0)
	c.out.Send(c.cfg.ID, c.encodeBallot(kindAccepted, a.promised, a.decided+1))
	a.repeatAt = c.now.Add(c.cfg.Resend)
}

// unordered reports whether a round is needed. A new generation needs one even without messages, so that its later elections do not
// depend on the earlier members.
func (c *Core) unordered() bool {
	if c.agree.accepted.ballot < c.firstBallot() {
		return true
	}
	last := c.agree.cut(c.agree.decided)
	for i := range c.ledgers {
		if c.ledgers[i].ready > last[i] {
			return true
		}
	}
	return false
}

func (c *Core) readyCut() []uint64 {
	cut := make([]uint64, len(c.peers))
	for i, n := range c.agree.cut(c.agree.decided) {
		cut[i] = max(n, c.ledgers[i].ready)
	}
	return cut
}

func (c *Core) onPropose(from int, m *message, payload []byte) {
	a := &c.agree
	a.seen = max(a.seen, m.ballot)
	if m.ballot < a.promised {
		c.out.Send(c.peers[from], c.encodeBallot(kindReject, a.promised))
		return
	}
	if m.round > a.decided+1 && c.full() {
		return
	}
	// A leader proposes a round only when the round before is decided. The cut that this node accepted in
	// that round, under the same ballot, was therefore decided.
	if m.round == a.decided+2 && a.accepted.round == a.decided+1 && a.accepted.ballot == m.ballot {
		c.decide(a.accepted.cut)
		c.save(c.encodeDecide(a.decided, [][]uint64{a.accepted.cut}))
	}
	switch {
	case m.round <= a.decided:
		c.onNeed(from, &message{round: m.round - 1})
		return
	case m.round > a.decided+1:
		c.out.Send(c.peers[from], c.encodeBallot(kindNeed, a.decided))
		return
	}
	if m.ballot > a.promised {
		c.follow()
	}
	a.suspectAt, a.askAt = time.Time{}, time.Time{}
	a.promised = m.ballot
	if a.accepted.round != m.round || a.accepted.ballot != m.ballot {
		a.accepted = accepted{round: m.round, ballot: m.ballot, cut: m.cuts[0]}
		c.save(payload)
	}
	c.out.Send(c.peers[from], c.encodeBallot(kindAccepted, m.ballot, m.round))
}

func (c *Core) onAccepted(from int, m *message) {
	a := &c.agree
	if !a.leading || a.proposal == nil || m.ballot != a.promised || m.round != a.decided+1 {
		return
	}
	a.votes |= 1 << from
	if bits.OnesCount64(a.votes) < c.majority {
		return
	}
	cut := a.proposal
	c.decide(cut)
	payload := c.encodeDecide(a.decided, [][]uint64{cut})
	c.save(payload)
	c.sendOthers(payload, 0)
}

func (c *Core) onReject(m *message) {
	a := &c.agree
	a.seen = max(a.seen, m.ballot)
	if m.ballot > a.promised && (a.leading || a.electing) {
		c.follow()
	}
}

// waiting reports whether there is something that a leader should have decided.
func (c *Core) waiting() bool {
	return c.unordered() || c.agree.accepted.cut != nil && c.agree.accepted.round == c.agree.decided+1
}

// tickAgree asks again, and elects if the leader is silent.
func (c *Core) tickAgree() {
	a := &c.agree
	if a.leading || a.electing {
		if !a.repeatAt.IsZero() && !c.now.Before(a.repeatAt) {
			c.repeat()
		}
		return
	}
	if !a.askAt.IsZero() && !c.now.Before(a.askAt) {
		a.askAt = c.now.Add(c.cfg.Resend)
		if leader := c.owner(a.promised); leader != c.self && c.member(leader) {
			c.out.Send(c.peers[leader], c.encodeBallot(kindNeed, a.decided))
		}
	}
	if !a.suspectAt.IsZero() && !c.now.Before(a.suspectAt) && c.waiting() && !c.full() {
		c.elect()
	}
}

// repeat asks the nodes that have not answered.
func (c *Core) repeat() {
	a := &c.agree
	a.repeatAt = c.now.Add(c.cfg.Resend)
	switch {
	case a.electing:
		c.sendOthers(c.encodeBallot(kindPrepare, a.promised), a.promises)
	case a.proposal != nil:
		c.sendOthers(c.encodeCut(kindPropose, a.proposal, a.promised, a.decided+1), a.votes)
	case a.learn > a.decided:
		c.out.Send(c.peers[a.learnFrom], c.encodeBallot(kindNeed, a.decided))
	}
}

// wakeAgree sets the timers.
func (c *Core) wakeAgree() {
	a := &c.agree
	switch {
	case a.leading || a.electing:
		if a.electing || a.proposal != nil || a.learn > a.decided {
			c.out.Wake(a.repeatAt)
		}
	case c.waiting():
		if a.suspectAt.IsZero() {
			wait := c.cfg.ElectionTimeout << min(a.failedElections, 3)
			a.suspectAt = c.now.Add(wait + time.Duration(c.rng.Int64N(int64(wait))))
			a.askAt = c.now.Add(c.cfg.Resend)
		}
		c.out.Wake(a.suspectAt)
		c.out.Wake(a.askAt)
	default:
		a.suspectAt, a.askAt = time.Time{}, time.Time{}
	}
}

// replayAgree takes back a record of the agreement.
func (c *Core) replayAgree(m *message) {
	a := &c.agree
	switch m.kind {
	case kindPrepare:
		a.promised = max(a.promised, m.ballot)
	case kindPropose:
		a.promised = max(a.promised, m.ballot)
		c.replayAccepted(accepted{round: m.round, ballot: m.ballot, cut: m.cuts[0]})
	case kindDecide:
		c.replayRounds(m.round, m.cuts)
	case kindJump:
		if m.round > a.decided {
			for i, n := range m.cuts[0] {
				c.ledgers[i].lost = max(c.ledgers[i].lost, n)
				if !c.cfg.Confirm {
					c.ledgers[i].markUpTo(n)
				}
			}
			a.jump(m.round, m.cuts[0])
		}
	case kindState:
		a.promised = max(a.promised, m.ballot)
		c.replayAccepted(m.inner)
		a.jump(m.round, m.cuts[0])
		c.replayRounds(m.round+1, m.cuts[1:])
	}
}

func (c *Core) replayAccepted(a accepted) {
	old := c.agree.accepted
	if a.cut != nil && (old.cut == nil || a.round > old.round || a.round == old.round && a.ballot > old.ballot) {
		c.agree.accepted = a
	}
}
