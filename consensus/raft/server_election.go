package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/quorum"
)

// becomeFollower enters a term, or stays in it, without leading. A new term forgets the vote.
func (s *server) becomeFollower(term uint64, leader coterie.NodeID) {
	// Suppose that b votes for a, and then times out in the same term. If b forgot its vote here, it could elect c too.
	if term > s.state.term {
		s.state.enterTerm(term)
		s.follow.forgetLeader()
		s.timer.setLeaseless(false)
	}
	s.state.setRole(Follower, leader)
	if l := s.lead; l != nil {
		s.lead = nil
		s.timer.noteContact(l.contact.At)
		s.spool.detach()
		// Entries without a record were never sent, so their proposals have certainly failed.
		s.state.truncate(l.replicator.saved, s.state.notLeader())
		s.useNewestMembers()
		l.resign()
	}
	s.timer.setQuiet(false)
	s.timer.reset()
	s.trace.catchUp()
}

// campaign asks the voters whether they would elect this node (pre-vote, thesis §9.6). So a node that is cut off does not
// raise its term, which would depose the leader at its return.
func (s *server) campaign() {
	lostLeader := s.state.leader
	s.becomeFollower(s.state.term, "")
	// As the leader, a witness would send entries without their commands. A lost disk could lead without an acknowledged entry.
	if !s.state.mayLead {
		return
	}
	hasPeers := len(s.state.conf.System().Nodes()) > 1
	if !s.outer.mayCampaign() {
		return
	}
	if hasPeers && s.timer.boundByLongerTimeout() {
		s.state.out.Emit(part.FormerPromise())
		return
	}
	attempts := s.election.countAttempt()
	if attempts == 1 && s.state.stateMachineLags() && s.state.anotherMaySucceed(lostLeader) {
		s.timer.passTurn()
		return
	}
	s.state.setRole(PreCandidate, "")
	s.state.metrics.PreCampaigns++
	s.outer.campaigned(attempts)
	s.trace.catchUp()
	s.election.poll(s.election.request())
	if s.outer.needsAllPreVotes() {
		s.election.requireAll()
	}
	// A pre-vote promises nothing, so the node counts its own without a save.
	s.election.noteBacker(s.state.cfg.ID)
	s.countVote(s.state.cfg.ID, true)
}

// stateMachineLags reports whether this node, as the leader, would answer no call for a long time.
func (s *state) stateMachineLags() bool { return s.apply.loading || s.apply.lag.Long(s.now) }

// anotherMaySucceed reports whether a voter other than this node could take the place of a leader.
func (s *state) anotherMaySucceed(leader coterie.NodeID) bool {
	return slices.ContainsFunc(s.conf.Members, func(m Member) bool { return m.Role == Voter && m.ID != s.cfg.ID && m.ID != leader })
}

// becomeCandidate is the first rule for candidates of figure 2 (§5.2). forced is set if the leader asked for the election.
func (s *server) becomeCandidate(forced bool) {
	s.outer.votingForSelf()
	// Begin the next term, and reset the election timer.
	s.becomeFollower(s.state.term+1, "")
	s.state.setRole(Candidate, "")
	s.state.voteFor(s.state.cfg.ID)
	s.state.metrics.Campaigns++
	s.trace.catchUp()
	request := s.election.request()
	request.forced = forced
	s.election.poll(request)
	// The own vote counts only when it is durable, so it travels as a message. Otherwise the node could lead, crash, and
	// elect another node in the same term.
	s.net.send(s.state.cfg.ID, &message{kind: kindVoteReply, term: s.state.term})
}

// handleVote is the receiver of RequestVote (figure 2), and of a pre-vote. compareTerms has rejected an earlier term.
func (s *server) handleVote(from coterie.NodeID, m *message) {
	reply := message{kind: kindVoteReply, term: s.state.term, pre: m.pre, rejected: true}
	switch {
	case !s.upToDate(m):
	case m.lastIndex == 0 && !s.outer.mayBootstrap(): // a second cluster, see bootstrap.possible
	case s.outer.abstains(m):
		reply.lost = max(s.outer.diskLoss(), emptyDisk)
		if m.pre && m.term > s.state.term {
			reply.term = m.term - 1 // the candidate's own, or it would take the response for a late one
		}
	case m.pre:
		if m.term > s.state.term && !s.timer.protectsLeader() {
			reply.rejected = false
			reply.term = m.term
		}
	case s.state.votedForOther(from):
	case s.state.vote == "" && s.timer.forbidsVote(m): // another message has brought the term, so compareTerms has not asked
	default:
		reply.rejected = false
		s.state.voteFor(from)
		s.outer.voted(m)
		s.timer.reset()
	}
	s.net.send(from, &reply)
	if !m.pre {
		return
	}
	s.meetRival(from, m, !reply.rejected)
	if reply.rejected {
		s.outer.rejectedPreVote(from, m)
		s.showLeader(from)
	}
}

// upToDate is the election restriction (§5.4.1): the log of a candidate must be at least as up to date as this log.
//
// Suppose that a and b have committed entry 7, and c lacks it. If b voted for c, then c would lead, and replace entry 7.
//
// A lost disk defends only its committed entries, because the backers of a candidate defend all others. Suppose that a, of a and b,
// returns on a copy with an entry that b never got. If a rejected b for that entry, neither could ever lead.
func (s *server) upToDate(request *message) bool {
	own := s.state.lastPosition()
	if s.outer.diskLoss() != 0 {
		own = position{s.state.committed, s.state.termAt(s.state.committed)}
	}
	return request.position().atLeast(own)
}

// showLeader answers a node that asks for votes because a leader, if there is one, does not reach it. The leader sends
// a heartbeat. A quiet follower looks for the leader. A node that was removed while it was away disturbs no other node.
// The leader sends it the list of members.
func (s *server) showLeader(to coterie.NodeID) {
	switch {
	case s.state.conf.elects(to):
		s.noteWork()
	case s.lead != nil:
		s.net.send(to, &message{kind: kindIntroduce, term: s.state.term, members: s.state.conf.Membership})
	}
}

// handleVoteReply counts one node's response in the current election.
func (s *server) handleVoteReply(from coterie.NodeID, m *message) {
	if !s.election.awaits(m) {
		return
	}
	// An abstention is not final. As a rejection it would end an election that the backed vote of its sender can still win.
	if m.lost != 0 {
		// A leader a of release 7 removes b, of a and b, in a single step. If a is then wiped, its backed vote would let b lead without
		// the later writes.
		if !s.follow.expelled {
			s.election.noteAbstention(from)
		}
		return
	}
	s.countVote(from, !m.rejected)
	// The response may have ended the pre-vote. Then it backs nothing in the election, because its sender may still vote for another node.
	// With such a backer, a wiped node could elect a second leader, see askAbstainers.
	if !m.rejected && s.election.awaits(m) {
		s.election.noteBacker(from)
	}
}

// countVote is the second rule for candidates of figure 2: a majority makes the leader. A lost election is tried again after
// the timeout.
//
// A majority of pre-votes only begins the election. Suppose that b grants pre-votes to a and to c. Both would lead if that were enough.
func (s *server) countVote(from coterie.NodeID, granted bool) {
	outcome := s.election.count(from, granted)
	switch {
	case outcome == quorum.Lost:
		s.state.setRole(Follower, s.state.leader)
		s.trace.catchUp()
	case outcome == quorum.Won && s.state.role == PreCandidate && s.outer.mayBootstrap(): // see bootstrap.possible
		s.becomeCandidate(false)
	case outcome == quorum.Won && s.state.role == Candidate:
		s.becomeLeader()
	}
}

// becomeLeader begins to lead (§5.2). Its first entry serves as the first heartbeat of figure 2. The commit of that entry tells
// the leader which earlier entries are committed (§8).
func (s *server) becomeLeader() {
	s.state.setRole(Leader, s.state.cfg.ID)
	s.timer.stop()
	s.timer.endRace()
	s.follow.setExpelled(false)
	s.recv.clear() // a leader has every committed entry already (§5.4.1)
	s.state.metrics.Elections++
	s.lead = s.newLeadership()
	s.useNewestMembers()
	s.trace.catchUp()
	if first := s.outer.firstMembers(); first != nil {
		s.appendMembers(first)
		return
	}
	s.state.appendOwn(consensus.Entry{Term: s.state.term, Internal: true})
}

// election counts the responses to this node's current campaign. Each pre-vote and each vote begins with an empty count.
type election struct {
	state *state
	net   *messenger
	timer *electionTimer

	ballots    quorum.Tally
	backers    []coterie.NodeID // the nodes that have voted for this node
	abstainers []coterie.NodeID // the nodes that have abstained because of a lost disk, see askAbstainers
	extended   bool             // the count has got more time for the abstainers
	attempts   uint64           // the campaigns since this node last knew a leader
	reminder   part.Reminder    // repeats the request of a forced election
}

func (e *election) countAttempt() uint64 {
	e.attempts++
	return e.attempts
}

func (e *election) resetAttempts() { e.attempts = 0 }

// request returns the RequestVote of the current campaign.
func (e *election) request() message {
	m := message{kind: kindVote, term: e.state.term, lastIndex: e.state.log.last(), lastTerm: e.state.log.lastTerm()}
	if e.state.role == PreCandidate {
		m.term++
		m.pre = true
	}
	return m
}

// poll begins a count, and sends the request to every voter of both sides of the configuration.
//
// Suppose that a count kept the votes or the backers of an earlier count. These nodes may have elected another leader
// of the current term.
func (e *election) poll(request message) {
	system := e.state.conf.System()
	e.ballots = quorum.NewTally(system, request.term)
	e.backers = e.backers[:0]
	e.abstainers = e.abstainers[:0]
	e.extended = false
	e.reminder.End()
	if request.forced {
		e.reminder.Begin(e.state.now, e.state.cfg.ElectionTimeout)
	}
	for _, id := range system.Nodes() {
		if id != e.state.cfg.ID {
			e.net.send(id, &request)
		}
	}
	if e.state.configCommitted() {
		return
	}
	// The voters that only the committed configuration has elect no node, but askAbstainers needs them as backers.
	for _, id := range e.state.committedMembers().Voters() {
		if id != e.state.cfg.ID && !slices.Contains(system.Nodes(), id) {
			e.net.send(id, &request)
		}
	}
}

// tick repeats the request of a forced election to the voters that have not granted it. The previous leader may be gone already, so
// the election may need every other vote.
func (e *election) tick() {
	switch {
	case e.state.now < e.reminder.Due():
	case e.state.role != Candidate:
		e.reminder.End()
	default:
		request := e.request()
		request.forced = true
		for _, id := range e.state.conf.System().Nodes() {
			if id != e.state.cfg.ID && !slices.Contains(e.backers, id) {
				e.net.send(id, &request)
			}
		}
		e.reminder.Next(e.state.now)
	}
}

// requireAll makes the pre-vote that has just begun unanimous.
func (e *election) requireAll() {
	voters := e.state.conf.System().Nodes()
	e.ballots = quorum.NewTally(quorum.Threshold(len(voters), voters...), e.request().term)
}

// awaits reports whether a response belongs to the current count.
//
// Suppose that b grants a pre-vote to a, and then votes for c. If a took the late pre-vote for a vote, both would lead the term.
func (e *election) awaits(reply *message) bool {
	switch {
	case !reply.pre:
		return e.state.role == Candidate && reply.term == e.state.term
	case e.state.role != PreCandidate:
		return false
	case reply.lost != 0:
		return true
	}
	// A rejection may answer an earlier request, and it promises nothing: the same node can grant the current request.
	return !reply.rejected && reply.term == e.state.term+1
}

func (e *election) count(from coterie.NodeID, granted bool) quorum.Outcome {
	return e.ballots.Add(from, granted)
}

// orphanFactor is how much shorter the wait for the first campaign is once the leader's connection has closed.
const orphanFactor = 10

// meetRival prevents a split vote among the followers of a leader whose connections have closed. They all campaign at nearly
// the same time, and on a slow link their requests cross. So a node that has granted a pre-vote waits for a full timeout,
// unless it campaigns already and is the better candidate. It gives way only once, because the rival may be unable to win.
func (s *server) meetRival(from coterie.NodeID, m *message, granted bool) {
	winsTie := s.state.role != Follower && m.position() == s.state.lastPosition() && s.state.cfg.ID < from
	switch {
	case !s.timer.orphaned:
	case granted && !winsTie:
		s.timer.endRace()
		s.becomeFollower(s.state.term, "")
	case !granted && s.state.role == PreCandidate && !s.upToDate(m):
		// The rival may have rejected this node's request, because it had not seen the connection close yet.
		request := s.election.request()
		s.net.send(from, &request)
	}
}
