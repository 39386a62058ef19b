package raft

import (
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// reconfigure begins a change. If until is not 0, the new voters must be fit by then.
func (s *server) reconfigure(id uint64, change Change, until instant) {
	l := s.lead
	switch {
	case l == nil:
		s.state.finish(id, s.errNotLeading())
		return
	case s.outer.rejection() != nil:
		s.state.finish(id, s.outer.rejection())
		return
	case l.change.undoneBy(change):
		s.appendMembers(l.change.undo(id))
		return
	case !l.mayChangeMembers():
		s.state.finish(id, ErrBusy)
		return
	}
	var next Membership
	change, err := s.state.conf.arrivals.resolve(change, s.state.conf.Membership)
	if err == nil {
		next, err = change.apply(s.state.conf.Membership)
	}
	if err == nil && s.state.cfg.alone && !next.only(s.state.cfg.ID) {
		err = fmt.Errorf("%w: %w", ErrInvalidChange, part.ErrAlone)
	}
	if err != nil || next.Equal(s.state.conf.Membership) {
		s.state.finish(id, err)
		return
	}
	l.noteWork()
	s.appendMembers(l.change.begin(id, change, next, until))
}

// mayChangeMembers reports whether the leader may begin a membership change. Otherwise two majorities might not meet.
func (l *leadership) mayChangeMembers() bool {
	switch {
	case !l.state.configCommitted(), l.state.conf.Joint():
		// Suppose that a, of a, b and c, adds d and then e before b and c know of it. Then a, d and e commit, while b and c
		// elect another leader.
		return false
	case !l.peers.committedOwnEntry():
		// Suppose that a, of a, b, c and d, has appended the addition of e. The next leader, b, commits the removal of a with c.
		// Then d and e elect a, which replaces that committed entry.
		return false
	}
	return !l.handover.pending() && l.change.id == 0
}

// autoPromotion returns the configuration in which a fit learner with Member.AutoPromote is a voter, or nil.
func (l *leadership) autoPromotion() *Membership {
	if !l.mayChangeMembers() {
		return nil
	}
	for _, p := range l.peers.all {
		m, ok := l.state.conf.Find(p.id)
		if !ok || m.Role != Learner || !m.AutoPromote || !l.peers.fit(p) {
			continue
		}
		m.Role = Voter
		m.AutoPromote = false
		next, err := Change{Set: []Member{m}}.apply(l.state.conf.Membership)
		if err == nil && l.peers.feasible(next) == nil {
			l.state.metrics.Promotions++
			return new(l.state.conf.stepTo(next))
		}
	}
	return nil
}

// appendMembers appends the configuration that a part of the leader has returned, unless that is nil.
func (s *server) appendMembers(m *Membership) {
	if m == nil {
		return
	}
	s.state.appendOwn(consensus.Entry{Term: s.state.term, Internal: true, Command: encodeMembership(*m)})
	s.state.metrics.ConfigChanges++
	s.state.noteConfiguration(s.state.log.last())
	s.useNewestMembers()
	s.lead.change.appended()
}

// useNewestMembers uses the newest configuration in the log, committed or not (§6). See storeEntries for the reason.
func (s *server) useNewestMembers() {
	s.state.conf.useNewest(&s.state.base)
	s.state.findSelf(s.outer.admitsAsLeader())
	s.outer.membersChanged()
	s.news.announceMembers(s.follow.lacksConfig())
	// A leader that kept counting the former members could commit an entry that the next majority lacks, see quorumOf.
	if s.lead != nil {
		s.lead.rebuildPeers()
	} else if s.state.mayLead && !s.timer.running() {
		s.timer.reset()
	}
}

// afterCommit runs the steps that wait for a configuration to be committed. The current leader follows a joint
// configuration with the new configuration alone (§6). A leader that is no longer a voter steps down.
//
// Suppose that a leader left the joint configuration before its commit. The new voters alone could commit.
// The old voters know of no change, and could elect another leader.
func (s *server) afterCommit() {
	if !s.state.configCommitted() {
		return
	}
	if s.news.owesCommit() {
		// In a log that is catching up, a node that an old entry removes may be a member again, and even the leader.
		if !s.follow.lacksConfig() {
			s.news.announceDepartures()
		}
		s.outer.membersCommitted()
		s.state.findSelf(s.outer.admitsAsLeader())
		s.news.announceCommit()
	}
	l := s.lead
	if l == nil {
		return
	}
	if s.state.conf.Joint() {
		if l.peers.committedOwnEntry() { // see mayChangeMembers
			s.appendMembers(&Membership{Members: s.state.conf.Members, Identity: s.state.conf.Identity})
		}
		return
	}
	l.change.answerIfCommitted()
	if !s.state.mayLead && l.peers.committedOwnEntry() {
		// The others need not wait for an election timeout: the furthest campaigns at once.
		if next := l.peers.furthest(); next != "" {
			s.summons.begin(next)
		}
		s.becomeFollower(s.state.term, "")
		s.state.abandonProposals()
	}
}

// memberChange leads one membership change through its steps: new voters catch up as learners, new addresses are tried, and then
// the change enters the log. It appends nothing itself. A step returns the configuration to append, or nil.
type memberChange struct {
	state   *state
	peers   *tracker
	contact *quorumContact

	pendingChange
}

// pendingChange is a membership change that a call waits for.
type pendingChange struct {
	id    uint64
	index uint64 // the index of the configuration that ends the change; 0 until that is appended

	// While new voters catch up as learners:
	request *Change
	added   []coterie.NodeID // the learners that were not members before
	since   instant
	until   instant // if not 0, the change fails when a new voter is not fit by then

	trialEnd instant // if not 0, the transport has the new addresses already; see tryAddresses
}

// begin starts a change that leads to the configuration next.
func (c *memberChange) begin(id uint64, request Change, next Membership, until instant) *Membership {
	c.pendingChange = pendingChange{id: id, request: &request, since: c.state.now, until: until}
	withLearners := c.state.conf.clone()
	for _, m := range next.Members {
		if _, known := c.state.conf.Find(m.ID); !known && m.Role == Voter {
			m.Role = Learner
			c.added = append(c.added, m.ID)
			withLearners.Members = append(withLearners.Members, m)
		}
	}
	if len(c.added) == 0 {
		return c.proceed()
	}
	sortMembers(withLearners.Members)
	return &withLearners
}

// proceed returns the configuration that was requested, once the cluster can work with it.
func (c *memberChange) proceed() *Membership {
	if c.request == nil || !c.state.configCommitted() { // one change at a time, see mayChangeMembers
		return nil
	}
	next, err := c.request.apply(c.state.conf.Membership)
	if err != nil {
		return c.withdraw(err)
	}
	for _, step := range [...]func(Membership) (bool, error){c.awaitLearners, c.awaitMajority, c.tryAddresses} {
		pending, err := step(next)
		if err != nil {
			return c.withdraw(err)
		}
		if pending {
			return nil
		}
	}
	c.request = nil
	return new(c.state.conf.stepTo(next))
}

// awaitLearners waits until the new voters are fit. A voter without the log would hold up each commit that needs it (thesis §4.2.1).
func (c *memberChange) awaitLearners(next Membership) (pending bool, err error) {
	for _, m := range next.Members {
		old, _ := c.state.conf.Find(m.ID)
		if m.Role != Voter || old.Role != Learner {
			continue
		}
		switch p := c.peers.find(m.ID); {
		case c.peers.fit(p):
		case c.until != 0 && c.state.now >= c.until:
			return false, ErrNotCaughtUp
		case c.state.now >= max(p.presence.heard, c.since)+4*c.state.cfg.ElectionTimeout:
			return false, fmt.Errorf("%w: %s does not answer at %q", ErrNotCaughtUp, m.ID, m.Address)
		default:
			return true, nil
		}
	}
	return false, nil
}

// awaitMajority waits until the cluster can commit the change, see feasible.
func (c *memberChange) awaitMajority(next Membership) (pending bool, err error) {
	if c.trialEnd != 0 {
		return false, nil // tryAddresses asks again at the end of the trial
	}
	err = c.peers.feasible(next)
	if err != nil && c.state.now < c.since+2*c.state.cfg.ElectionTimeout {
		return true, nil // a new leader has not heard from everybody yet
	}
	return false, err
}

// appended notes a new configuration entry, which may be the last step. Only that step answers the call, see answerIfCommitted.
func (c *memberChange) appended() {
	if !c.state.conf.Joint() && c.request == nil {
		c.index = c.state.conf.index
	}
}

// answerIfCommitted reports success once the last step is committed. Before that, the next leader could drop the acknowledged change.
func (c *memberChange) answerIfCommitted() {
	if c.id == 0 || c.index == 0 || c.index > c.state.committed {
		return
	}
	c.state.finish(c.id, nil)
	c.pendingChange = pendingChange{}
}

// undoneBy reports whether another change only removes learners that this change has added and waits for.
// Such a change alters no majority, so it alone may bypass mayChangeMembers.
func (c *memberChange) undoneBy(other Change) bool {
	if c.request == nil || len(other.Set) > 0 || len(other.Remove) == 0 {
		return false
	}
	return !slices.ContainsFunc(other.Remove, func(id coterie.NodeID) bool { return !slices.Contains(c.added, id) })
}

// undo withdraws the change for another call, which then waits for the removal of the learners.
func (c *memberChange) undo(id uint64) *Membership {
	next := c.withdraw(fmt.Errorf("%w: the change was withdrawn", ErrInvalidChange))
	c.id = id
	return next
}

// withdraw ends a change whose new voters are still learners, and removes the learners that were added for it.
func (c *memberChange) withdraw(err error) *Membership {
	added := c.added
	c.fail(err)
	if len(added) == 0 {
		return nil
	}
	next := c.state.conf.clone()
	next.Members = slices.DeleteFunc(next.Members, func(m Member) bool { return slices.Contains(added, m.ID) })
	return &next
}

// fail answers the call with an error.
func (c *memberChange) fail(err error) {
	if c.trialEnd != 0 {
		c.state.locate(c.state.conf.Membership) // the transport gets the addresses in the log again
	}
	c.state.finish(c.id, err)
	c.pendingChange = pendingChange{}
}

// tryAddresses gives the transport the new addresses before the log has them, if the next majority needs a voter that moves. A wrong
// address in the log would leave no majority to correct it. The trial lasts until no response over a previous address counts as recent.
//
// The leader cannot try its own address. If the leader moves, every voter that moves with it must therefore answer.
func (c *memberChange) tryAddresses(next Membership) (pending bool, err error) {
	trial, moved, leaderMoves := c.untried(next)
	switch {
	case c.trialEnd == 0:
		othersSuffice := !leaderMoves && c.peers.feasible(next, moved...) == nil
		if len(moved) == 0 || othersSuffice {
			for _, id := range moved {
				c.peers.find(id).presence.move(c.state.now + c.state.cfg.ElectionTimeout)
			}
			return false, nil
		}
		c.trialEnd = c.state.now + 2*c.state.cfg.ElectionTimeout
		c.contact.Outlast(c.trialEnd, c.state.cfg.ElectionTimeout)
		c.state.locate(trial)
		return true, nil
	case c.state.now < c.trialEnd:
		return true, nil
	}
	unfit := func(id coterie.NodeID) bool { return !c.peers.fit(c.peers.find(id)) }
	leaderAtRisk := leaderMoves && slices.ContainsFunc(moved, unfit)
	if leaderAtRisk || c.peers.feasible(next) != nil {
		return false, fmt.Errorf("%w: too few of %v respond at their new addresses; check the addresses, and start the nodes there first",
			coterie.ErrNoQuorum, moved)
	}
	return false, nil
}

// untried returns the current members with the next addresses of the peers, and the other voters that move.
func (c *memberChange) untried(next Membership) (trial Membership, moved []coterie.NodeID, leaderMoves bool) {
	trial = c.state.conf.clone()
	for i, old := range trial.Members {
		switch m, ok := next.Find(old.ID); {
		case !ok || !part.Untried(old.Address, m.Address, c.state.cfg.listed[m.ID]):
		case m.ID == c.state.cfg.ID:
			leaderMoves = true
		default:
			trial.Members[i].Address = m.Address
			if m.votes() {
				moved = append(moved, m.ID)
			}
		}
	}
	return trial, moved, leaderMoves
}

// arrivals says whether a member has moved: a learner since it became one, and a voter since it got its priority. A member is
// missing if a snapshot hides that.
//
// A Member with only the ID and the current address can repeat a move. It can also repeat a call that adds a voter, or set
// the priority to 0. Only the past tells these apart.
type arrivals map[coterie.NodeID]bool

// note takes one change of the configuration.
func (a *arrivals) note(before, after Membership) {
	maps.DeleteFunc(*a, func(id coterie.NodeID, _ bool) bool { return !after.has(id) })
	if len(before.Members) == 0 {
		return
	}
	for _, m := range after.Members {
		switch old, was := before.Find(m.ID); {
		case m.Role == Voter && m.Priority != old.Priority:
			delete(*a, m.ID)
		case was && m.Address != old.Address:
			a.set(m.ID, true)
		case m.Role == Learner && old.Role != Learner:
			a.set(m.ID, false)
		}
	}
}

func (a *arrivals) set(id coterie.NodeID, moved bool) {
	if *a == nil {
		*a = arrivals{}
	}
	(*a)[id] = moved
}

// resolve returns the change without the effect of entries that repeat a move.
func (a *arrivals) resolve(change Change, current Membership) (Change, error) {
	change.Set = slices.Clone(change.Set)
	for i, set := range change.Set {
		old, member := current.Find(set.ID)
		if !member || !set.bare() || set.Address != old.Address {
			continue
		}
		switch moved, known := (*a)[set.ID]; {
		case moved || old.Role == Witness:
			change.Set[i] = old
		case old.Role == Learner && !known:
			return change, fmt.Errorf("%w: %s is a learner at %q already; call Promote to make it a voter", ErrInvalidChange, set.ID, set.Address)
		}
	}
	return change, nil
}
