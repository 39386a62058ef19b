package raft

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

func (s *server) read(id uint64) {
	switch {
	case s.follow.removed():
		s.state.reject(id, ErrRemoved)
	case s.state.witness: // it applies no commands, so its response would miss acknowledged writes
		s.state.reject(id, s.state.notLeader())
	case s.lead != nil:
		s.state.metrics.Reads++
		s.lead.read(part.Read{ID: id})
	case s.state.leader == "":
		s.noteWork()
		s.state.reject(id, s.state.notLeader())
	default:
		s.state.metrics.Reads++
		s.state.metrics.ReadsForwarded++
		s.ask.Add(id, s.state.now+2*s.state.cfg.ElectionTimeout)
	}
}

// handleRead takes a follower's question. Question 0 only wakes the leader of a quiet group, or is an inquiry.
func (s *server) handleRead(from coterie.NodeID, m *message) {
	switch {
	case m.isInquiry():
		s.answerInquiry(from)
	case s.lead == nil: // the commit index of a follower may lack acknowledged writes
		s.net.send(from, &message{kind: kindReadReply, term: s.state.term, asker: m.asker, question: m.question, rejected: true})
	case m.question == 0:
		s.lead.noteWork()
	default:
		s.lead.read(part.Read{From: from, Epoch: m.asker, Question: m.question})
	}
}

// handleReadReply answers every read that was asked for by this question or an earlier one.
// A later read must wait, because the index may lack a write that was acknowledged before that read.
func (s *server) handleReadReply(m *message) {
	// A rejection has the read index 0. A read at that index could miss any write.
	if m.rejected || !s.ask.awaits(m) {
		return // the question is repeated
	}
	if m.readIndex <= s.state.committed {
		s.state.requireSame(m.readIndex, m.readTerm)
	}
	// Suppose that the read index is 7, and this log has entry 7 of a deposed leader. Without the test of the term, the node would
	// apply it, and its state would diverge.
	if s.lead == nil && s.state.log.matches(m.readIndex, m.readTerm) {
		// The entry at that index is the committed one, so that this node need not wait to be told.
		s.commitTo(m.readIndex)
	}
	s.ask.Answered(m.question, func(id uint64) { s.state.out.Emit(consensus.ReadAt{ID: id, Index: m.readIndex}) })
}

// read serves a read by the lease, or begins a round for it.
func (l *leadership) read(r part.Read) {
	l.noteWork()
	if l.reads.mayUseLease() {
		l.state.metrics.LeaseReads++
		l.reads.serve(r)
		return
	}
	l.reads.awaitNextRound(r)
	l.beat = true
}

// leaderReads holds the reads that wait until a quorum has confirmed the leader, in the order of their rounds.
type leaderReads struct {
	state   *state
	net     *messenger
	peers   *tracker
	contact *quorumContact

	waiting part.Reads
}

// mayUseLease reports whether a read needs no round. committedOwnEntry and leased each tell the stale read that they prevent.
func (l *leaderReads) mayUseLease() bool {
	return l.state.cfg.LeaseReads && l.peers.committedOwnEntry() && l.contact.leased() && len(l.waiting) == 0
}

// awaitNextRound lets a read wait for a round that begins after it.
//
// Suppose that b answers round 5 of a, and the response is late. Then c is elected and commits a write, and a gets a read.
// If round 5 confirmed that read, it would miss the write.
func (l *leaderReads) awaitNextRound(r part.Read) {
	r.Round = l.peers.round + 1
	l.waiting = append(l.waiting, r)
}

// serveConfirmed serves the reads whose rounds a quorum has answered. See awaitNextRound and committedOwnEntry for the stale reads.
func (l *leaderReads) serveConfirmed() {
	if len(l.waiting) > 0 && l.peers.committedOwnEntry() {
		l.waiting.Confirmed(l.contact.Confirmed, l.serve)
	}
}

func (l *leaderReads) serve(r part.Read) {
	if r.From == "" {
		l.state.out.Emit(consensus.ReadAt{ID: r.ID, Index: l.state.committed})
		return
	}
	term, _ := l.state.log.term(l.state.committed)
	l.net.send(r.From, &message{
		kind: kindReadReply, term: l.state.term, asker: r.Epoch, question: r.Question, readIndex: l.state.committed, readTerm: term,
	})
}

// rejectAll answers the local reads of a leader that resigns. A follower asks the next leader by itself.
func (l *leaderReads) rejectAll() {
	for _, r := range l.waiting {
		if r.From == "" {
			l.state.reject(r.ID, l.state.notLeader())
		}
	}
}

// forwardedReads holds the reads for which a follower asks its leader. One question serves all reads that came before it.
type forwardedReads struct {
	state *state
	net   *messenger
	timer *electionTimer

	part.Questions
}

func (f *forwardedReads) restart() { f.Questions = part.NewQuestions(f.state.unique().Uint64()) }

// awaits reports whether a response is to a question that this incarnation has sent.
//
// Suppose that b sends question 1, restarts, and sends a new question 1. The first response would miss the writes in between.
func (f *forwardedReads) awaits(reply *message) bool { return f.Known(reply.asker, reply.question) }

// flush puts the reads of the batch to the leader.
func (f *forwardedReads) flush() {
	fresh := f.Fresh()
	if fresh {
		f.askLeader()
	}
}

func (f *forwardedReads) askLeader() {
	question, ok := f.Ask(f.state.now + f.state.cfg.HeartbeatInterval)
	if ok && f.state.leader != "" && f.state.role != Leader {
		f.wakeLeader()
		f.net.send(f.state.leader, &message{kind: kindRead, term: f.state.term, asker: f.Epoch, question: question})
	}
}

// wakeLeader asks the leader of a quiet group for a heartbeat. The follower campaigns if none comes in time.
func (f *forwardedReads) wakeLeader() {
	if !f.timer.quiet {
		return
	}
	f.timer.wake()
	if f.state.leader != "" {
		f.net.send(f.state.leader, &message{kind: kindRead, term: f.state.term, asker: f.Epoch})
	}
}

// tick asks again, because messages are lost and leaders change, and gives up in the end. lead is nil unless this node has been
// elected meanwhile.
func (f *forwardedReads) tick(lead *leadership) {
	switch {
	case f.state.now < f.Due:
		return
	case lead != nil:
		f.Expired(never, func(id uint64) { lead.read(part.Read{ID: id}) })
	default:
		f.Expired(f.state.now, func(id uint64) { f.state.reject(id, f.state.notLeader()) })
	}
	f.askLeader()
}

// quorumContact knows until when a leader keeps its place (check-quorum, thesis §6.2), and whether it has a lease
// (thesis §6.4.1). A lease counts from the start of a round that a quorum has answered, never from a response.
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
		q.Until = q.At + q.mode.maxWait(q.state.cfg.ElectionTimeout)
	default:
		q.Extend(q.state.now, q.state.cfg.ElectionTimeout)
	}
}

// wake gives a leader that was quiet one timeout to hear from a quorum.
func (q *quorumContact) wake() {
	q.Until = q.state.now + q.state.cfg.ElectionTimeout
	q.extend()
}

func (q *quorumContact) expired() bool { return q.state.now >= q.Until }

// countLateResponses keeps the leader's place for one timeout after the last responses of a quorum.
// The responses may be to old rounds: on a slow link they have waited behind the log. Such a response proves no lease.
func (q *quorumContact) countLateResponses() {
	if self := q.peers.self; self != nil {
		self.presence.hear(q.state.now)
	}
	maxWait := q.mode.maxWait(q.state.cfg.ElectionTimeout)
	heard := q.peers.quorumOf(func(p *peer) uint64 {
		if !q.disks.supportsLeader(p, maxWait) {
			return 0
		}
		return uint64(max(p.presence.heard, 0))
	})
	q.Until = max(q.Until, instant(heard)+maxWait)
}

// checkQuorum makes a leader resign if no quorum has answered in time.
//
// Suppose that a can send, but not receive. It commits nothing, and its heartbeats would keep b and c from electing another leader.
func (s *server) checkQuorum() {
	s.lead.contact.countLateResponses()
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
