package raft

import "github.com/coterie-go/coterie/consensus/internal/part"

// quorumContact knows until when a leader keeps its place (check-quorum, thesis §6.2), and whether it has a lease
// (thesis §6.4.1). A lease counts from the start of a round that a quorum has answered, never from an answer.
type quorumContact struct {
	state *state
	outer questions
	mode  *quietMode
	peers *tracker
	disks *diskProver

	part.Contact
	leaseVoid bool // see voidLease
}

func (q *quorumContact) beginRound() {
	q.peers.beginRound()
	q.Began(q.peers.round, q.state.now, q.state.cfg.ElectionTimeout)
}

// confirm finds the newest round that a quorum has answered, and reports whether it has advanced.
func (q *quorumContact) confirm() bool {
	advanced := q.Confirm(q.peers.quorumOf(roundOf))
	if advanced {
		q.extend()
	}
	return advanced
}

// extend sets when the leader must resign, from its last contact with a quorum.
func (q *quorumContact) extend() {
	switch {
	case q.peers.alone:
		q.Until = never
	case q.mode.quiet:
		q.Until = q.At + q.mode.patience(q.state.cfg.ElectionTimeout)
	default:
		q.Extend(q.state.now, q.state.cfg.ElectionTimeout)
	}
}

// wake gives a leader that was quiet one time-out to hear from a quorum.
func (q *quorumContact) wake() {
	q.Until = q.state.now + q.state.cfg.ElectionTimeout
	q.extend()
}

func (q *quorumContact) expired() bool { return q.state.now >= q.Until }

// countLateAnswers keeps the leader's place for one time-out after the last answers of a quorum.
// The answers may be to old rounds: on a slow link they have waited behind the log. Such an answer proves no lease.
func (q *quorumContact) countLateAnswers() {
	if self := q.peers.self; self != nil {
		self.presence.hear(q.state.now)
	}
	patience := q.mode.patience(q.state.cfg.ElectionTimeout)
	heard := q.peers.quorumOf(func(p *peer) uint64 {
		if !q.disks.supportsLeader(p, patience) {
			return 0
		}
		return uint64(max(p.presence.heard, 0))
	})
	q.Until = max(q.Until, instant(heard)+patience)
}

// checkQuorum makes a leader resign if no quorum has answered in time.
//
// Suppose that a can send, but not receive. It commits nothing, and its heartbeats would keep b and c from electing another leader.
func (s *server) checkQuorum() {
	s.lead.contact.countLateAnswers()
	if s.lead.contact.expired() {
		s.state.metrics.Resigned++
		s.becomeFollower(s.state.term, "")
	}
}

// leased reports whether no other node can have been elected yet, because the promises of a quorum still last.
//
// Suppose that a is cut off, the promises end, and b is elected and commits a write. A read by lease on a would miss that write.
func (q *quorumContact) leased() bool {
	if q.peers.alone {
		return true
	}
	// Suppose that a, of a and b, removes itself. As the only voter, b leads at once after a restart, despite its promise.
	if self := q.peers.self; self == nil || !self.seat.votes() {
		return false
	}
	return !q.leaseVoid && q.Leased(q.state.now, q.outer.leaseTimeout(), q.state.cfg.ClockDrift)
}

// voidLease ends the leases of this term for good.
//
// Suppose that a tells b to campaign, and the message is late. Node a gives up the transfer, and gets a new lease. Then b campaigns,
// and its voters ignore their promises. A read by lease on a would miss the writes of b.
func (q *quorumContact) voidLease() { q.leaseVoid = true }
