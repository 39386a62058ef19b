package raft

import (
	"math/bits"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/quorum"
)

// election counts the answers to this node's present campaign. Each pre-vote and each vote begins with an empty count.
type election struct {
	ballots  quorum.Tally
	backers  []coterie.NodeID // the nodes that have voted for this node
	unsure   []coterie.NodeID // the nodes that have abstained because of a lost disk, see askUnsure
	attempts uint64           // the campaigns since this node last knew a leader
	roll     part.RollCall
}

func (e *election) begin(voters quorum.System, term uint64) {
	e.ballots = quorum.NewTally(voters, term)
	e.backers, e.unsure = e.backers[:0], e.unsure[:0]
}

func (e *election) back(id coterie.NodeID) { e.backers = append(e.backers, id) }

func (e *election) backedBy(id coterie.NodeID) bool { return slices.Contains(e.backers, id) }

// attempt counts a campaign, and reports whether it is the 5th in a row, the 10th, the 20th and so on.
func (e *election) attempt() (report bool) {
	e.attempts++
	return e.attempts%5 == 0 && bits.OnesCount64(e.attempts/5) == 1
}

// becomeFollower enters a term, or stays in it, without leading. A new term forgets the vote.
func (c *Core) becomeFollower(term uint64, leader coterie.NodeID) {
	if term > c.term {
		c.term, c.vote, c.journal.dirty, c.follow.epoch = term, "", true, 0
		c.timer.leaderFree = false
	}
	wasLeading := c.lead != nil
	c.role, c.leader = Follower, leader
	if wasLeading {
		c.stepDown()
	}
	c.timer.leaveQuiet()
	c.resetTimeout()
	c.trace(TraceBecome, nil, leader)
}

// campaign begins an election by asking who would vote (thesis §9.6): no term is spent on an election that cannot be
// won.
func (c *Core) campaign() {
	if !c.mayLead {
		c.timer.due = never
		return
	}
	c.becomeFollower(c.term, "")
	if !c.mayCampaign() {
		return
	}
	if c.apply.loading && c.election.attempts == 0 && len(c.conf.System().Nodes()) > 1 {
		c.election.attempts++ // as the leader it could answer nothing yet, so the others get one time-out more
		return
	}
	c.role = PreCandidate
	c.metrics.PreCampaigns++
	c.reportLeaderless()
	c.reportSettler()
	c.trace(TraceBecome, nil, "")
	c.poll(&message{kind: kindVote, term: c.term + 1, pre: true})
	c.election.back(c.cfg.ID)
	// A pre-vote promises nothing, so that the node may count its own without a save.
	c.actOnOutcome(c.election.ballots.Add(c.cfg.ID, true))
}

// reportLeaderless counts a campaign, and tells the application at growing intervals that there is no leader.
func (c *Core) reportLeaderless() {
	if !c.election.attempt() {
		return
	}
	e := Leaderless{Attempts: c.election.attempts, Removed: c.follow.expelled, Problem: c.problem()}
	for _, id := range c.conf.System().Nodes() {
		if _, heard := c.peers.Find(id); !heard && id != c.cfg.ID {
			e.Unheard = append(e.Unheard, id)
		}
	}
	c.out.Emit(e)
}

// problem explains why this node has no leader, or returns "".
func (c *Core) problem() string {
	if c.led() || !c.cfg.driven {
		return ""
	}
	return c.election.roll.Explain(c.now, part.Standstill{
		Self: c.cfg.ID, Voters: c.conf.System(), Peers: c.peers.Gate,
		Lost:      func(id coterie.NodeID) bool { return id == c.cfg.ID && c.ident.folder.lost != 0 },
		Campaigns: c.election.attempts > 1, Timeout: c.cfg.ElectionTimeout,
	})
}

// elect is the election itself (§5.2). forced is set if the leader asked for it.
func (c *Core) elect(forced bool) {
	if c.empty() {
		c.enroll(true)
	}
	c.becomeFollower(c.term+1, "")
	c.role, c.vote, c.journal.dirty = Candidate, c.cfg.ID, true
	c.metrics.Campaigns++
	c.trace(TraceBecome, nil, "")
	c.poll(&message{kind: kindVote, term: c.term, forced: forced})
	// Its own vote it counts like any other, when it is durable.
	c.send(c.cfg.ID, &message{kind: kindVoteReply, term: c.term})
}

// poll puts the question to every voter of both configurations.
func (c *Core) poll(m *message) {
	m.index, m.at = c.log.last(), c.log.lastTerm()
	c.election.begin(c.conf.System(), m.term)
	for _, id := range c.conf.System().Nodes() {
		if id != c.cfg.ID {
			c.send(id, m)
		}
	}
	if c.conf.index > c.committed {
		c.pollFormer(m)
	}
}

// handleVote answers RequestVote (figure 2) and its pre-form.
func (c *Core) handleVote(from coterie.NodeID, m *message) {
	if m.pre && m.forced {
		c.answerSurvey(from)
		return
	}
	reply := message{kind: kindVoteReply, term: c.term, pre: m.pre}
	switch {
	case !c.upToDate(m), m.index == 0 && c.heldBack() != "":
		reply.refused = true
	case c.abstains(m):
		reply.refused, reply.lost = true, max(c.ident.folder.lost, 1)
		if m.pre && m.term > c.term {
			reply.term = m.term - 1 // the candidate's own, or it would take the answer for a late one
		}
	case m.pre:
		reply.refused = m.term <= c.term || c.protectsLeader()
		if !reply.refused {
			reply.term = m.term
		}
	default:
		// The term may have come by another message than this, which admit would have ignored: the leader that this node
		// has heard from is protected all the same.
		reply.refused = c.vote != from && (c.vote != "" || c.protectsLeader() && !m.forced)
		if !reply.refused {
			c.journal.dirty = c.journal.dirty || c.vote == ""
			c.vote = from
			if m.modern && c.empty() {
				c.enroll(m.index == 0)
			}
			c.resetTimeout()
		}
	}
	c.send(from, &reply)
	if !m.pre {
		return
	}
	c.meetRival(from, m, !reply.refused)
	if reply.refused {
		c.warnFounder(from, m)
		c.showLeader(from)
	}
}

// upToDate reports whether the log of a candidate is at least as up to date as this log (§5.4.1).
func (c *Core) upToDate(m *message) bool {
	return m.at > c.log.lastTerm() || m.at == c.log.lastTerm() && m.index >= c.log.last()
}

// showLeader answers a node that asks for votes because a leader, if there is one, does not reach it. The leader sends
// a heartbeat. A quiet follower looks for the leader. A node that was removed while it was away disturbs no other node.
// The leader sends it the list of members.
func (c *Core) showLeader(to coterie.NodeID) {
	switch {
	case c.conf.elects(to):
		c.noteWork()
	case c.lead != nil:
		c.send(to, &message{kind: kindIntroduce, term: c.term, members: c.conf.Membership})
	}
}

// handleVoteReply counts one node's answer in the current election.
func (c *Core) handleVoteReply(from coterie.NodeID, m *message) {
	switch {
	case m.pre && m.lost != 0 && c.role == PreCandidate:
	case m.pre && m.refused:
		return // It may answer an earlier question, and it promises nothing: the same node can grant the present one.
	case m.pre && c.role == PreCandidate && m.term == c.term+1:
	case !m.pre && c.role == Candidate && m.term == c.term:
	default:
		return // an answer to an election that is over
	}
	if m.lost != 0 {
		c.election.unsure = append(c.election.unsure, from)
		c.askUnsure()
		return
	}
	c.actOnOutcome(c.election.ballots.Add(from, !m.refused))
	if !m.refused && c.role != Follower && c.role != Leader {
		c.election.back(from)
		c.askUnsure()
	}
}

// actOnOutcome acts on the outcome of an election. A lost election is tried again after the time-out.
func (c *Core) actOnOutcome(outcome quorum.Outcome) {
	switch {
	case outcome == quorum.Lost:
		c.role = Follower
		c.trace(TraceBecome, nil, "")
	case outcome == quorum.Won && c.role == PreCandidate && c.heldBack() == "":
		c.elect(false)
	case outcome == quorum.Won && c.role == Candidate:
		c.becomeLeader()
	}
}

// becomeLeader begins to lead (§5.2, §8): an entry of its own term tells the leader what is committed.
func (c *Core) becomeLeader() {
	c.role, c.leader = Leader, c.cfg.ID
	c.timer.due, c.timer.orphaned, c.follow.expelled = never, false, false
	c.recv.clear() // a leader has every committed entry already (§5.4.1)
	c.metrics.Elections++
	c.lead = newLeadership(c)
	c.trace(TraceBecome, nil, c.cfg.ID)
	if c.log.last() == 0 && c.modern() {
		first := c.conf.clone()
		first.Identity = uint64(greeting.Draw(&c.rand))
		c.appendMembers(first)
		return
	}
	c.log.append(consensus.Entry{Term: c.term, Internal: true})
}

// stepDown gives up what only a leader has. Entries that were never sent are taken back; of those that were, only
// their fate tells.
func (c *Core) stepDown() {
	l := c.lead
	c.lead = nil
	c.tendSpool()
	c.cutTail(l.saved, c.notLeader())
	for _, r := range l.reads {
		c.refuseRead(r)
	}
	c.endTrial(l.change)
	if l.change.id != 0 {
		c.finish(l.change.id, coterie.ErrUnknownOutcome)
	}
	if l.transfer.id != 0 {
		// The term is over. Whether the target leads is not known yet. But the call asked only that this node gives up
		// its leadership.
		c.finish(l.transfer.id, nil)
	}
	for _, name := range l.retired {
		c.retire(name)
	}
}

// cutTail removes the entries after an index from the log, and rejects their proposals with err.
func (c *Core) cutTail(last uint64, err error) {
	for i := last; i < c.log.last(); i++ {
		e := c.log.at(i + 1)
		c.apply.pending -= len(e.Command)
		if e.ID != 0 {
			c.reject(e.ID, err)
		}
	}
	c.log.truncate(last)
	c.conf.truncate(last)
	c.adoptNewest()
}

// handleTimeoutNow is the end of a leadership transfer (thesis §3.10): the leader of this term wants this node to
// campaign at once.
func (c *Core) handleTimeoutNow(from coterie.NodeID) {
	if from == c.leader && c.lead == nil && c.mayLead {
		c.elect(true)
	}
}
