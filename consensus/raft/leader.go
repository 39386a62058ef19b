package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// leadership is the volatile state of a leader (figure 2).
type leadership struct {
	peers     []*peer // sorted by id
	self      *peer   // nil once the leader is no member
	begin     uint64  // index of the first entry of the term
	saved     uint64  // the entries through it are in records
	inherited uint64  // the commit index at the election

	// A round is a number that every append carries and every answer echoes. An answer of a quorum to a round proves
	// that no other leader was elected before the round began (§8).
	round     uint64
	contact   part.Contact // with a quorum
	asked     bool         // all members have been asked for their version a second time
	alone     bool         // the leader is a quorum
	voidLease bool         // a transfer was begun in this term: another may be elected at any time

	beat    bool    // a heartbeat to every peer is due
	beatDue instant // heartbeat
	workAt  instant // the last time there was something to do

	reads     part.Reads // in the order of their rounds
	transfer  handover
	stayUntil instant // after a transfer that failed no voter is preferred until then
	change    pendingChange
	retired   []string // the snapshots that no record names, but that are still being sent
	batches   []batch  // the appends that this Ready has encoded
}

// batch is an encoded append.
type batch struct {
	prev, last uint64
	bytes      int
	stripped   bool
	payload    []byte
}

func newLeadership(c *Core) *leadership {
	l := &leadership{
		begin: c.log.last() + 1, saved: c.log.last(), inherited: c.committed, beatDue: c.now, workAt: c.now,
		contact: part.NewContact(c.now, c.cfg.ElectionTimeout),
	}
	c.lead = l
	c.adoptNewest()
	return l
}

// find returns the peer of that id, nil if there is none.
func (l *leadership) find(id coterie.NodeID) *peer {
	for _, p := range l.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}

// reportSilence reports a member that does not answer any more, once.
func (c *Core) reportSilence(p *peer) {
	if p != c.lead.self && !p.seat.leaving && p.presence.lapse(c.now, c.timer.patience(2*c.cfg.ElectionTimeout)) {
		c.out.Emit(MemberLost{ID: p.id})
	}
}

// due returns when the leader has something to do.
func (l *leadership) due() instant {
	at := min(l.beatDue, l.contact.Until)
	if l.transfer.pending() {
		at = min(at, l.transfer.deadline)
	}
	for _, p := range l.peers {
		if p.transfer != nil {
			if due, ok := p.transfer.Due(); ok {
				at = min(at, due)
			}
		}
	}
	return at
}

// levels is the value that each peer has reached, as quorumOf counts it.
type levels func(*peer) uint64

func matchOf(p *peer) uint64 { return p.counts(p.match) }
func roundOf(p *peer) uint64 { return p.counts(p.round) }

// counts returns what the peer adds to a quorum: nothing, if it may have lost its disk.
func (p *peer) counts(value uint64) uint64 {
	if p.disk.lost != 0 {
		return 0
	}
	return value
}

// quorumOf returns the highest value that a majority has reached, of both sides while joint. quorum.System.Committed
// is the same rule for any system; this one runs at every answer.
func (l *leadership) quorumOf(value levels, joint bool) uint64 {
	level := majorityOf(l.peers, value, false)
	if joint {
		level = min(level, majorityOf(l.peers, value, true))
	}
	return level
}

// majorityOf returns the highest value that a majority of one side has reached. It sorts the values, highest first.
func majorityOf(peers []*peer, value levels, outgoing bool) uint64 {
	var few [9]uint64
	sorted := few[:0]
	for _, p := range peers {
		if outgoing && !p.seat.outgoing || !outgoing && !p.seat.voter {
			continue
		}
		v := value(p)
		sorted = append(sorted, v)
		i := len(sorted) - 1
		for ; i > 0 && sorted[i-1] < v; i-- {
			sorted[i] = sorted[i-1]
		}
		sorted[i] = v
	}
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)/2]
}

func (c *Core) newRound() {
	l := c.lead
	l.round++
	if l.self != nil {
		l.self.round = l.round
	}
	l.contact.Began(l.round, c.now, c.cfg.ElectionTimeout)
}

// confirm takes notice of the newest round that a quorum has answered.
func (c *Core) confirm() {
	if l := c.lead; l.contact.Confirm(l.quorumOf(roundOf, c.conf.Joint())) {
		c.extendContact()
		c.answerReads()
	}
}

// extendContact sets when the leader must resign, from its last contact with a quorum.
func (c *Core) extendContact() {
	l := c.lead
	switch {
	case l.alone:
		l.contact.Until = never
	case c.timer.quiet:
		l.contact.Until = l.contact.At + c.timer.patience(c.cfg.ElectionTimeout)
	default:
		l.contact.Extend(c.now, c.cfg.ElectionTimeout)
	}
}

// answered reports whether a quorum has answered within the time that is left to a leader, and keeps its place for so long.
// The answers may be to old rounds: on a slow link they have waited behind the log. Such an answer proves no lease.
func (c *Core) answered() bool {
	l := c.lead
	if l.self != nil {
		l.self.presence.heard = c.now
	}
	heard := instant(l.quorumOf(c.heardOf, c.conf.Joint()))
	l.contact.Until = max(l.contact.Until, heard+c.timer.patience(c.cfg.ElectionTimeout))
	return c.now < l.contact.Until
}

// heardOf returns the time of a peer's last answer. A lost disk counts only while this leader can prove it, as in a cluster of two.
// Otherwise a leader that can commit nothing would keep its followers from electing another one.
func (c *Core) heardOf(p *peer) uint64 {
	soundAndNear := func(id coterie.NodeID) bool {
		q := c.lead.find(id)
		return q != nil && q.disk.lost == 0 && q.presence.silence(c.now) < c.timer.patience(c.cfg.ElectionTimeout)
	}
	if p.disk.lost != 0 && !p.disk.released && !c.proven(p) && !c.meetsEveryMajority(soundAndNear) {
		return 0
	}
	return uint64(max(p.presence.heard, 0))
}

// leased reports whether the lease holds: no other node can have been elected yet.
func (c *Core) leased() bool {
	l := c.lead
	return l.alone || !l.voidLease && l.contact.Leased(c.now, c.peers.leastTimeout, c.cfg.ClockDrift)
}

// tickLeader does what has become due.
func (c *Core) tickLeader() {
	l := c.lead
	if l.transfer.pending() && c.now >= l.transfer.deadline {
		c.endTransfer(ErrTransferFailed)
	}
	c.tickTransfers()
	if c.now < l.beatDue {
		return
	}
	l.beat = true
	c.snapshotIfIdle()
	c.tendSpool()
	if c.idle() {
		if c.cfg.QuiesceAfter > 0 && c.now-l.workAt >= c.cfg.QuiesceAfter {
			c.timer.enterQuiet()
			c.extendContact()
		}
	} else {
		c.noteWork()
	}
	for _, p := range slices.Clone(l.peers) {
		c.reportSilence(p)
		if p.seat.leaving && c.now >= p.seat.leaveBy && c.conf.index <= c.committed {
			c.dropPeer(p)
		}
	}
	c.preferOther()
	c.proceedChange()
	c.promote()
	c.assignIdentity()
}

// idle reports whether the group has no pending work. A silent peer has none: its first answer wakes the group.
func (c *Core) idle() bool {
	l := c.lead
	if l.saved != c.log.last() || c.committed != c.log.last() || len(l.reads) > 0 || l.transfer.pending() || l.change.wish != nil {
		return false
	}
	for _, p := range l.peers {
		if p != l.self && !p.presence.silent && (p.match != c.committed || p.committed != c.committed) {
			return false
		}
	}
	return true
}
