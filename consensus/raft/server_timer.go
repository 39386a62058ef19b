package raft

import "time"

// electionTimer decides when a node campaigns, and when it may vote against its leader. due is never on a leader. On a node
// that must not lead, it is the time to forget a silent leader.
type electionTimer struct {
	state *state
	quietMode
	due        instant // the time of the next campaign
	timeout    instant // this node's election timeout, randomized again at every change
	heard      instant // the time of the leader's last message, which begins the promise
	contact    instant // the last contact with a leader, or as a leader with a quorum; only for LastContact; 0 is none
	boundUntil instant // the end of a promise under a longer timeout; 0 if there is none
	leaseless  bool    // the leader has said that it never answers reads by lease
	orphaned   bool    // the connection from the last leader has closed; since then this node has heard no leader, nor given way
}

// reset chooses a random election timeout (§5.2), between one and two times the configured value. It adds half of that value
// for each voter with a higher priority.
func (t *electionTimer) reset() {
	least := t.state.cfg.ElectionTimeout
	t.timeout = least + time.Duration(t.state.rand.Uint64()%uint64(least))
	if me, ok := t.state.conf.Find(t.state.cfg.ID); ok {
		for i := range t.state.conf.Members {
			if m := &t.state.conf.Members[i]; m.Role == Voter && m.Priority > me.Priority {
				t.timeout += least / 2
			}
		}
	}
	t.due = never
	if t.state.mayLead || t.state.leader != "" {
		t.due = t.state.now + t.timeout
	}
}

func (t *electionTimer) running() bool { return t.due != never }
func (t *electionTimer) stop()         { t.due = never }
func (t *electionTimer) expire()       { t.due = t.state.now }

// postpone sets the time of the next campaign, if the timer runs.
func (t *electionTimer) postpone(due instant) {
	if t.running() {
		t.due = due
	}
}

// heardLeader notes a message of the leader. The wait for the next message begins again; in a quiet group it is long.
func (t *electionTimer) heardLeader(quiet bool) {
	t.heard = t.state.now
	t.noteContact(t.state.now)
	t.orphaned = false
	t.setQuiet(quiet)
	t.postpone(t.state.now + t.maxWait(t.timeout))
}

func (t *electionTimer) noteContact(at instant) { t.contact = max(t.contact, at) }

func (t *electionTimer) setLeaseless(leaseless bool) { t.leaseless = leaseless }

// lostLeader notes that the leader's connection has closed. The campaign comes soon, but after the end of a possible lease.
func (t *electionTimer) lostLeader() {
	t.orphaned = true
	t.setQuiet(false)
	// Suppose that only the connection has failed, and the leader still has its lease. An earlier election would make its reads stale.
	if t.leaseless {
		t.dropPromise()
	}
	t.postpone(max(t.state.now, t.heard+t.state.cfg.ElectionTimeout) + t.timeout/orphanFactor)
}

// passTurn postpones the campaign that is due, until the other voters have had their turn. Their timeouts spread over one election
// timeout, and over much less after a closed connection.
func (t *electionTimer) passTurn() {
	wait := t.state.cfg.ElectionTimeout
	if t.orphaned {
		wait /= 2
	}
	t.postpone(t.state.now + wait)
}

// endRace notes that this node no longer races the other orphans of its last leader, see meetRival.
func (t *electionTimer) endRace() { t.orphaned = false }

// wake ends the quiet mode of a follower. The leader gets a whole timeout to answer.
func (t *electionTimer) wake() {
	t.setQuiet(false)
	t.heard = t.state.now
	t.reset()
}

// protectsLeader reports whether this node leads, or has heard its leader within the least election timeout (thesis §4.2.3).
// For so long it has promised to elect no other node.
//
// Suppose that b answers a heartbeat of a, which gives a its lease. If b now elected c, then c could commit a write, while a
// still answers reads without it.
func (t *electionTimer) protectsLeader() bool {
	return t.state.role == Leader || t.boundByLongerTimeout() || t.state.now < t.heard+t.maxWait(t.state.cfg.ElectionTimeout)
}

// forbidsVote reports whether the promise of protectsLeader applies to a request. A leader that hands over has voided its lease.
// Any other vote could elect a leader during a lease, and reads by that lease would be stale.
func (t *electionTimer) forbidsVote(request *message) bool {
	return !request.forced && t.protectsLeader()
}

// hasLeader reports whether this node leads, or has heard a leader recently. A recovery would then make a second cluster, see obstacle.
func (t *electionTimer) hasLeader() bool { return t.state.leader != "" && t.protectsLeader() }

// keepPreviousPromise keeps the longest promise that the previous incarnation can have made. Its timeout may have been longer.
//
// Suppose that b gives a its lease, and restarts at once. If b had forgotten that, it could elect c while the lease lasts.
func (t *electionTimer) keepPreviousPromise(timeout time.Duration) {
	if t.state.term == 0 {
		return
	}
	t.heard = max(0, timeout-t.state.cfg.ElectionTimeout)
	if timeout > t.state.cfg.ElectionTimeout { // the leader may have LeaseReads, even if this node has not
		t.boundUntil = timeout
	}
}

// boundByLongerTimeout reports whether a promise of an earlier incarnation outlasts the current timeout. It binds a candidate too.
//
// Suppose that b gives a a lease of 10 s, and restarts with a timeout of 1 s. Its own vote and the vote of c would elect b, while
// a still answers reads.
func (t *electionTimer) boundByLongerTimeout() bool { return t.state.now < t.boundUntil }

func (t *electionTimer) endLongerPromise() { t.boundUntil = 0 }

// dropPromise is for a node that knows that no lease rests on its promise.
func (t *electionTimer) dropPromise() {
	t.heard = long
	t.boundUntil = 0
}

// quietMode stretches all timeouts of an idle group by quietFactor.
//
//	          enters                                   leaves
//	leader    after Config.QuiesceAfter without work   when there is work (noteWork), or when it steps down
//	follower  by a heartbeat that says so              by another append, by work (noteWork), or when it loses its leader
type quietMode struct{ quiet bool }

const quietFactor = 32

func (q *quietMode) setQuiet(quiet bool) { q.quiet = quiet }

// maxWait returns the length of the timeout d in the current mode.
func (q *quietMode) maxWait(d time.Duration) time.Duration {
	if q.quiet {
		return d * quietFactor
	}
	return d
}

// noteWork notes that there is something to do in the group, and wakes the group if it was quiet.
func (s *server) noteWork() {
	if s.lead != nil {
		s.lead.noteWork()
	} else {
		s.ask.wakeLeader()
	}
}
