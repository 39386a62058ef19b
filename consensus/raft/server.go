package raft

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/snap"
)

// server is the inner layer: Raft as the paper and the thesis describe it. It takes each message for the message of a member on
// its own disk. The outer layer sees to that, and the server knows it only as an outerLayer.
//
// The methods of server are the rules of figure 2, and the steps that concern several parts. No part calls the server.
type server struct {
	state *state
	outer outerLayer
	net   messenger
	trace tracer
	news  announcer
	kept  arena // small entries of the log; not the messenger's arena, so that they keep no sent message alive

	timer    electionTimer
	election election
	follow   follower
	lead     *leadership // nil unless this node leads
	summons  summons
	ask      forwardedReads

	// Snapshots (§7).
	schedule snapshotSchedule
	spool    spooledLog
	chunks   snap.Sender // outlasts a leadership, because reads of the disk do
	recv     snapshotReceiver
}

// outerLayer is the seam between the two layers. Its implementation, admission, gives the reason for each result.
type outerLayer interface {
	questions
	notices
	labeler
}

// questions are the points at which the outer layer restricts the protocol. A leader has one more: diskProver.acceptResponse.
type questions interface {
	admitsAsLeader() bool           // may this node lead, if its configuration says so?
	mayCampaign() bool              // may it begin an election now?
	mayBootstrap() bool             // may a node with an empty log be elected?
	needsAllPreVotes() bool         // must all voters grant its pre-vote?
	abstains(request *message) bool // must this node withhold its vote?
	diskLoss() uint64               // the mark on its responses; 0 if they count
	syncsFirstEntry() bool          // must entry 1 be durable before it is sent?
	leaseTimeout() time.Duration    // how long do the promises of all members last?
	rejection() error               // why must a leader reject a membership change? nil if it need not
	firstMembers() *Membership      // does a new leader begin with a configuration entry? nil if not
}

// notices tell the outer layer of steps of the protocol.
type notices interface {
	campaigned(attempts uint64) // a pre-vote begins
	votingForSelf()             // this node is about to vote for itself
	voted(request *message)
	rejectedPreVote(candidate coterie.NodeID, request *message)
	followed(group uint64, configCommitted bool) // an append or a snapshot of the leader has been handled
	membersChanged()
	membersCommitted()
}

// assemble connects the parts. durable says whether the state machine keeps its state on disk.
func (s *server) assemble(st *state, outer outerLayer, seed uint64, durable bool) {
	*s = server{
		state:    st,
		outer:    outer,
		net:      messenger{env: &st.env, labels: outer, trace: &s.trace},
		trace:    tracer{state: st},
		news:     announcer{state: st, trace: &s.trace},
		timer:    electionTimer{state: st, due: never, heard: long},
		election: election{state: st, net: &s.net, timer: &s.timer},
		follow:   follower{state: st, net: &s.net},
		summons:  summons{state: st, net: &s.net},
		ask:      forwardedReads{state: st, net: &s.net, timer: &s.timer},
		schedule: snapshotSchedule{state: st},
		spool:    newSpooledLog(st, seed, durable),
		recv:     snapshotReceiver{state: st, net: &s.net},
	}
}

// restore sets the volatile state after the replay. promised is the election timeout of the previous incarnation.
func (s *server) restore(promised time.Duration) {
	// If the node went on, its state would lack the writes in the gap.
	if s.state.log.start > s.state.base.index {
		panic("raft: the journal lacks the entries between the snapshot and the log; its oldest file may be gone; " +
			"put that file back, replace this node, or restore a backup")
	}
	s.timer.keepPreviousPromise(promised)
	s.state.resumeAtBase()
	s.rebased()
	s.ask.restart()
	s.trace.event(TraceInit)
}

// step hands a message to its rule. compareTerms has accepted it. payload is its encoding, without the envelope.
func (s *server) step(from coterie.NodeID, m *message, payload []byte) {
	switch m.kind {
	case kindAppend:
		s.handleAppend(from, m, payload)
	case kindAppendReply:
		s.handleAppendReply(from, m)
	case kindVote:
		s.handleVote(from, m)
	case kindVoteReply:
		s.handleVoteReply(from, m)
	case kindSnapshot:
		s.handleSnapshot(from, m)
	case kindSnapshotReply:
		if s.lead != nil {
			s.lead.snapshots.handleReply(from, m)
		}
	case kindTimeoutNow: // the end of a leadership transfer (thesis §3.10)
		// The voters of a forced election ignore their promises. Unless the leader has asked for it, its lease could give stale reads.
		// A witness or a lost disk would lead without acknowledged writes.
		if from == s.state.leader && s.lead == nil && s.state.mayLead {
			s.becomeCandidate(true)
		}
	case kindRead:
		s.handleRead(from, m)
	case kindReadReply:
		s.handleReadReply(m)
	default: // the other kinds belong to the outer layer
	}
}

// check rejects a message that no correct node sends, before anything has changed. The entries of an append are decoded into
// the room behind the log, where the common case needs them.
func (s *server) check(from coterie.NodeID, m *message) error {
	switch m.kind {
	case kindState, kindBase:
		return m.wrong("is a record, not a message")
	case kindAppend, kindSnapshot:
		switch entry := m.position(); {
		case from == s.state.cfg.ID:
			return m.wrong("from the node itself")
		case m.term == 0:
			return m.wrong("of term 0")
		case entry.index == 0 && entry.term != 0:
			return m.wrong("names a term of entry 0")
		case m.term == s.state.term && s.state.role == Leader:
			// Two leaders of one term can have different entries with the same index and term. The replicas would diverge unnoticed.
			return m.wrong("from a second leader of the term")
		}
	case kindVote, kindVerifyMatch, kindDiskRestored:
		if from == s.state.cfg.ID {
			return m.wrong("from the node itself")
		}
	default:
	}
	if m.count == 0 {
		return nil
	}
	if m.count > manyEntries {
		if err := m.skim(); err != nil {
			return err
		}
	}
	m.body = s.kept.own(s.state.now, m.body)
	m.entries = s.state.log.room(m.count)
	return m.readEntries(m.entries)
}

// compareTerms applies the rules of figure 2 on terms (§5.1), and reports whether the message goes on to its own rule.
// A later term makes this node a follower. A message of an earlier term is rejected.
//
// Suppose that a led term 1, and b has committed entry 7 with c in term 2. If c took a late append of a, it would replace entry 7.
func (s *server) compareTerms(from coterie.NodeID, m *message) bool {
	switch {
	case m.term == s.state.term, m.outsideTerms():
		return true
	case m.term > s.state.term && m.kind == kindVote && s.timer.forbidsVote(m):
		s.state.metrics.VotesIgnored++
		return false
	case m.term > s.state.term:
		leader := coterie.NodeID("")
		if m.kind.carriesLog() {
			leader = from
		}
		s.becomeFollower(m.term, leader)
		return true
	}
	// Silence would be safe. But a deposed leader, or a leader behind this node's term, must learn of the newer
	// term. Otherwise a node that campaigned while it was cut off could never rejoin.
	switch {
	case m.kind.carriesLog():
		s.net.send(from, &message{kind: kindAppendReply, term: s.state.term, rejected: true})
	case m.kind == kindVote:
		s.net.send(from, &message{kind: kindVoteReply, term: s.state.term, rejected: true})
	}
	return m.kind == kindRead // the response to a read does not depend on the term of the asker
}

// outsideTerms reports whether the rules on terms do not apply to a message.
// No such message brings entries or a binding vote. See compareTerms for the danger of the others.
func (m *message) outsideTerms() bool {
	switch m.kind {
	case kindReadReply: // a read index that a leader has confirmed stays right
		return true
	case kindVote: // a pre-vote names a term that has not begun
		return m.pre
	case kindVoteReply:
		return m.pre && !m.rejected
	default:
		return m.introducesPeer()
	}
}

// tick applies the rules on timeouts. It reports whether a heartbeat of this leader has become due.
func (s *server) tick() (heartbeat bool) {
	s.summons.tick()
	s.election.tick()
	l := s.lead
	if l == nil {
		// Figure 2: a follower or a candidate begins an election when its timeout has passed.
		if s.state.now >= s.timer.due {
			s.campaign()
		}
		return false
	}
	heartbeat = l.tick()
	if heartbeat {
		l.change.answerIfCommitted()
		s.appendMembers(l.change.proceed())
		s.appendMembers(l.autoPromotion())
	}
	return heartbeat
}

// propose is the leader's rule of figure 2 for the command of a client. The driver answers the client after the entry is applied.
func (s *server) propose(id uint64, command []byte) {
	switch {
	case s.follow.removed():
		s.state.reject(id, ErrRemoved)
	case s.lead == nil: // a follower's own entry would pass for the leader's entry of that index and term, and the replicas would diverge
		s.noteWork()
		s.state.reject(id, s.state.notLeader())
	case s.lead.handover.target != "":
		s.state.reject(id, &coterie.NotLeaderError{Leader: s.lead.handover.target})
	case s.state.apply.full(len(command), s.state.cfg.MaxPendingBytes):
		s.state.reject(id, coterie.ErrOverloaded)
	default:
		s.state.metrics.Proposals++
		s.state.appendOwn(consensus.Entry{ID: id, Term: s.state.term, Command: command})
		if !s.state.cfg.owner.Batches {
			s.state.out.Emit(consensus.Appended{ID: id, Index: s.state.log.last(), Term: s.state.term})
		}
	}
}

// flush ends a batch. It encodes the messages of the batch once for all peers.
func (s *server) flush() {
	if s.lead != nil {
		s.lead.replicate()
	}
	if s.follow.ack.due {
		s.follow.sendReply(s.outer.diskLoss())
	}
	s.ask.flush()
	// Figure 2: the term and the vote are durable before a response leaves. The host sends only after the sync.
	// Suppose that b votes for a, and restarts without a record of it. Then b could elect c in the same term.
	if s.state.unsaved {
		s.state.saveState()
	}
	s.emitCommitted()
	s.state.apply.lag.Note(s.state.now, s.state.apply.applied, s.state.committed, s.state.cfg.ElectionTimeout)
}

// due returns the time of the next tick.
func (s *server) due() instant {
	if s.lead != nil {
		return min(s.lead.due(), s.ask.Due, s.summons.Due())
	}
	return min(s.timer.due, s.ask.Due, s.summons.Due(), s.election.reminder.Due())
}

// emitCommitted is the first rule for all servers of figure 2. It passes the committed entries to the application in their order,
// as far as the application keeps up.
func (s *server) emitCommitted() {
	after := s.state.apply.emitted
	if after == s.state.committed {
		return
	}
	if s.state.witness && !s.state.configCommitted() {
		return // The configuration that makes this node a witness may yet be taken back. Its state would then lack the skipped writes.
	}
	switch through, bytes := s.state.apply.next(&s.state.log, s.state.committed, s.state.cfg.MaxUnapplied); {
	case through == after:
	case s.state.witness: // see lacksCommands
		s.state.apply.skip(through, bytes)
		if s.state.committed-s.state.base.index >= witnessLog+uint64(max(s.state.cfg.TrailingEntries, 0)) {
			s.compact(s.state.committed, consensus.Snapshot{})
		}
	default:
		s.state.apply.emit(through, bytes)
		s.state.metrics.Committed += through - after
		index := after + 1
		for run := range s.state.log.runs(after, through) {
			s.state.out.Emit(consensus.Committed{Index: index, Entries: run})
			index += uint64(len(run))
		}
	}
}
