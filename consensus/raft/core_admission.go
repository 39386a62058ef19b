package raft

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// This file holds the steps of the outer layer that also need the server.

// handleHandshake takes the description that another node gives of itself, and its verdict on this node's disk.
func (c *Core) handleHandshake(now time.Time, from coterie.NodeID, payload []byte) error {
	c.enter(now)
	defer c.checkInvariants()
	a := &c.admission
	c.server.trace.handshake(TraceReceive, from)
	r, err := a.peers.Step(from, payload, c.state.committed, &c.state.out)
	if err != nil || r.Peer == "" {
		return err
	}
	if r.Renamed && c.state.log.last() == 0 && a.diskLoss() != 0 {
		// This node has its identity from late messages, which a transport kept from before a recovery. It has no data to mix.
		// A node with a log must keep its identity, or it could bring a second history into the recovered cluster.
		a.takeIdentity(uint64(r.Greeting.Group))
		return nil
	}
	a.noteHandshake(&r)
	if a.ident.supersededBy(&r) {
		c.markDiskLost()
	}
	a.peers.Retract(c.state.log.last(), c.state.meetsEveryMajority)
	if c.server.lead == nil {
		return nil
	}
	if p := c.server.lead.peers.find(r.Peer); p != nil && (r.Learned || r.Disk.Lost()) {
		p.catchUp.restart()
	}
	return nil
}

// handleIntroduce takes a list of members that the log may lack.
func (c *Core) handleIntroduce(from coterie.NodeID, m *message) {
	if m.introducesPeer() {
		c.server.news.introduceSender(from, m.members)
		return
	}
	if c.server.lead != nil {
		return
	}
	denies := !m.members.Joint() && !m.members.has(c.state.cfg.ID)
	if denies && c.state.leader != "" && from != c.state.leader {
		return // a late response to an inquiry; the leader knows better
	}
	if c.admission.ident.renamedBy(m) {
		c.admission.takeIdentity(m.members.Identity)
	}
	c.server.news.introduceMembers(m.members)
	if denies {
		c.server.follow.setExpelled(true)
		c.state.abandonProposals()
	}
}

// noteForeignCall takes a message of another cluster. If that cluster lists this lone voter, there is a part.Conflict.
func (c *Core) noteForeignCall(from coterie.NodeID, m *message) {
	listed := m.kind.leads() || m.isInquiry() // a learner only inquires
	if m.kind == kindIntroduce {
		listed = m.members.has(c.state.cfg.ID)
	}
	if l := c.server.lead; !listed || l == nil || !l.peers.alone {
		return
	}
	a := &c.admission
	call := part.Call{From: from, Ours: c.state.directory.Group, Theirs: greeting.ID(m.group), Timeout: c.state.cfg.ElectionTimeout}
	if m.quiet {
		call.Timeout = max(call.Timeout, quietFactor*c.state.cfg.HeartbeatInterval)
	}
	respond := a.conflict.Hear(c.state.now, call, c.state.hasData, &c.state.out)
	if !respond {
		return
	}
	if m.kind == kindIntroduce {
		c.server.news.introduceSender(from, m.members)
	}
	a.peers.Ask(from)
}

// markDiskLost marks this node's disk as lost, because a peer knows of a newer state of the disk. See supersededBy for the danger.
func (c *Core) markDiskLost() {
	a := &c.admission
	if a.diskLoss() != 0 || a.ident.empty() {
		return
	}
	// Suppose that a has elected c, returns on an older copy, and campaigns in the same term. Its own vote would make a second leader.
	if c.state.role != Follower {
		c.server.becomeFollower(c.state.term, "")
	}
	c.state.metrics.DiskLosses++
	a.ident.disown()
	a.enroll(false)
	c.server.timer.reset()
}

// endLongerPromise ends the promise of an earlier incarnation, when its time has passed.
//
// Without LeaseReads the cluster probably has no leases, and should not wait. So the promise also ends when the leader knows the
// shorter timeout, which cuts its lease. Before that, a campaign could make reads stale; see boundByLongerTimeout.
// The responses of all known members would not do, because a node that lags may not know the leader as a member.
func (c *Core) endLongerPromise() {
	a := &c.admission
	promised := a.ident.directory.timeout
	if promised <= c.state.cfg.ElectionTimeout {
		return
	}
	excused := !c.state.cfg.LeaseReads && a.peers.Informed(c.state.leader)
	if excused || c.state.now >= promised {
		c.server.timer.endLongerPromise()
		a.ident.endLongerPromise()
		a.state.saveBase()
	}
}

// answerSurvey tells a recovering node how far this log is.
func (c *Core) answerSurvey(to coterie.NodeID) {
	c.server.noteWork() // a quiet group must find out whether it has a leader
	// Suppose that a and b each recover alone, at the same time. Unless they answer as busy, both go on, and there are two clusters.
	surveysToo := c.recovery != nil && !c.recovery.decided
	m := message{
		kind: kindSurveyReply, modern: true, term: c.state.term, lastIndex: c.state.log.last(), lastTerm: c.state.log.lastTerm(),
		commit: c.state.committed, commitTerm: c.state.termAt(c.state.committed),
		busy: c.server.timer.hasLeader() || surveysToo, lost: c.admission.diskLoss(), witness: c.state.witness,
	}
	// A wiped disk must not complete a majority, or the recovery would not wait for the remaining copy of an entry. See namesMajority.
	if c.admission.ident.empty() {
		m.lost = emptyDisk
	}
	c.server.net.send(to, &m)
}

// proceedRecovery takes the steps of a recovery that are due. Nothing changes before the survey has ended, see obstacle and covers.
func (c *Core) proceedRecovery() {
	r := c.recovery
	obstacle := r.obstacle(c.server.support())
	if obstacle == nil && !r.decided {
		repeated := r.repeats(c.server.support())
		if err := r.checkDisks(repeated); err != nil {
			c.endRecovery(err)
			return
		}
		if !repeated {
			c.forceMembers()
		}
		r.beginSecondStep()
		obstacle = r.obstacle(c.server.support())
	}
	if obstacle == nil || c.state.now >= r.pace.Deadline() {
		c.endRecovery(obstacle)
		return
	}
	r.surveyAll()
}

func (c *Core) endRecovery(err error) {
	c.state.finish(c.recovery.id, err)
	c.recovery = nil
}

// forceMembers makes the named voters the cluster, and campaigns among them.
func (c *Core) forceMembers() {
	r := c.recovery
	r.renameCluster()
	// A term that no lost node has reached, so that none of its entries is taken for an entry of the new cluster.
	c.server.becomeFollower(c.state.term+recoveryTerms, "")
	entries := r.firstEntries()
	record := message{kind: kindAppend, term: c.state.term, prevIndex: c.state.log.last(), prevTerm: c.state.log.lastTerm(), count: len(entries)}
	c.server.net.stamp(&record)
	for _, e := range entries {
		record.body = appendEntry(record.body, &e, c.state.term)
		c.state.appendOwn(e)
	}
	c.state.noteConfiguration(c.state.log.last())
	c.server.useNewestMembers()
	c.state.saveEntries(record.encode(nil), c.state.log.last())
	c.server.timer.dropPromise()
	for _, s := range r.others {
		r.sendIdentity(s)
	}
	c.server.becomeCandidate(true)
}
