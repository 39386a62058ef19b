package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// leadership is the volatile state of a leader. It lasts for one term. It owns the heartbeat, and drives the leader's parts.
type leadership struct {
	state    *state
	mode     *quietMode
	schedule *snapshotSchedule
	spool    *spooledLog

	peers      tracker
	replicator replicator
	snapshots  snapshotSender
	contact    quorumContact
	reads      leaderReads
	handover   handover
	change     memberChange
	disks      diskProver

	beat    bool    // this batch ends with a heartbeat to every peer
	beatDue instant // the time of the next heartbeat
	workAt  instant // the last time there was something to do
}

// newLeadership connects the parts of a leader. It has no peers until rebuildPeers.
func (s *server) newLeadership() *leadership {
	st := s.state
	mode := &s.timer.quietMode
	l := new(leadership)
	*l = leadership{
		state: st, mode: mode, schedule: &s.schedule, spool: &s.spool, beatDue: s.state.now, workAt: s.state.now,

		peers: tracker{state: st, begin: s.state.log.last() + 1, inherited: s.state.committed},
		replicator: replicator{
			state: st, net: &s.net, outer: s.outer, mode: mode, peers: &l.peers, spool: &s.spool, snapshots: &l.snapshots,
			saved: s.state.log.last(),
		},
		snapshots: snapshotSender{state: st, net: &s.net, peers: &l.peers, spool: &s.spool, schedule: &s.schedule, chunks: &s.chunks},
		contact: quorumContact{
			state: st, outer: s.outer, mode: mode, peers: &l.peers, disks: &l.disks,
			Contact: part.NewContact(s.state.now, s.state.cfg.ElectionTimeout),
		},
		reads:    leaderReads{state: st, net: &s.net, peers: &l.peers, contact: &l.contact},
		handover: handover{state: st, summons: &s.summons, peers: &l.peers, contact: &l.contact},
		change:   memberChange{state: st, peers: &l.peers, contact: &l.contact},
		disks:    diskProver{state: st, net: &s.net, peers: &l.peers},
	}
	s.spool.attach(&l.peers, &l.replicator)
	return l
}

// resign answers the calls that wait for this leader.
func (l *leadership) resign() {
	l.reads.rejectAll()
	l.change.fail(coterie.ErrUnknownOutcome)
	// Whether the target of a transfer leads is not known yet. But the call asked only that this node gives up its leadership.
	l.state.finish(l.handover.id, nil)
	l.snapshots.releaseAll()
}

// rebuildPeers follows a change of the configuration.
func (l *leadership) rebuildPeers() {
	for _, p := range l.peers.rebuild() {
		l.snapshots.abandon(p)
	}
	l.contact.extend()
}

// dropPeer ends the work for a former member.
func (l *leadership) dropPeer(p *peer) {
	l.peers.remove(p)
	l.state.reportDeparture(p.id)
	l.snapshots.abandon(p)
}

// acceptReply returns the peer that has answered, or nil if the response does not count. Even a rejection shows that the peer is
// alive, and that it followed this leader in the round that it echoes (§8).
func (l *leadership) acceptReply(from coterie.NodeID, m *message) *peer {
	p := l.peers.find(from)
	if p == nil || p.seat.predates(m) {
		return nil
	}
	accepted := l.disks.acceptResponse(p, m.lost, m.round)
	if !accepted {
		return nil
	}
	if p.transfer != nil && l.peers.absent(p) {
		l.snapshots.resume(p)
	}
	if !l.peers.present(p) {
		p.setMissed(l.state.committed)
	}
	found := p.presence.answer(l.state.now)
	if found {
		l.state.out.Emit(MemberFound{ID: p.id})
		l.noteWork()
	}
	// A round that has not begun would confirm later reads in advance, and they could be stale. See awaitNextRound.
	if m.round > p.round && m.round <= l.peers.round {
		p.setRound(m.round)
		l.confirm()
	}
	return p
}

// confirm takes notice of the newest round that a quorum has answered.
func (l *leadership) confirm() {
	advanced := l.contact.confirm()
	if advanced {
		l.reads.serveConfirmed()
	}
}

// replicate is the leader's end of a batch. New entries become records and messages of the same bytes. Peers that lag
// get the entries that they lack. Every peer with a message due gets one.
func (l *leadership) replicate() {
	r := &l.replicator
	l.reads.serveConfirmed()
	if r.hasNew() {
		l.noteWork()
	}
	if l.beat || r.hasNew() || r.someLag() {
		l.contact.beginRound()
	}
	r.broadcast(l.beat)
	if l.beat {
		l.beat = false
		l.beatDue = l.nextBeat()
	}
	if !l.mode.quiet && l.peers.awaitCommit() {
		// The next entries would tell the peers of the commit. Without new entries, an earlier heartbeat does.
		l.beatDue = min(l.beatDue, l.state.now+l.state.cfg.HeartbeatInterval/8)
	}
	if l.peers.alone && l.contact.Confirmed < l.peers.round {
		l.confirm() // no response will come
	}
}

// nextBeat returns the time of the next heartbeat. It is a multiple of the interval, the same for all groups of a
// process, so that their heartbeats to one peer go out together.
func (l *leadership) nextBeat() instant {
	interval := l.mode.maxWait(l.state.cfg.HeartbeatInterval)
	at := l.state.now + interval
	return at - instant(l.state.clock.time(at).UnixNano()%int64(interval))
}

// due returns when the leader has something to do.
func (l *leadership) due() instant {
	at := min(l.beatDue, l.contact.Until, l.snapshots.due())
	if l.handover.pending() {
		at = min(at, l.handover.deadline)
	}
	return at
}

// tick does the work that has become due, and reports whether that includes a heartbeat.
func (l *leadership) tick() (heartbeat bool) {
	l.handover.tick()
	l.snapshots.tick()
	if l.state.now < l.beatDue {
		return false
	}
	// Figure 2: a leader repeats its heartbeat, so that no follower begins an election.
	l.beat = true
	l.schedule.heartbeat()
	l.spool.tend()
	switch {
	case !l.idle():
		l.noteWork()
	case l.state.cfg.QuiesceAfter > 0 && l.state.now-l.workAt >= l.state.cfg.QuiesceAfter:
		l.mode.setQuiet(true)
		l.contact.extend()
	}
	for _, p := range slices.Clone(l.peers.all) {
		l.watch(p)
	}
	if preferred := l.handover.preferred(); preferred != "" {
		l.noteWork()
		l.handover.begin(0, preferred)
	}
	return true
}

// watch reports a member that has fallen silent, once. It gives up a former member whose time has ended.
func (l *leadership) watch(p *peer) {
	switch {
	case p.seat.leaving:
		if l.state.now >= p.seat.leaveBy && l.state.configCommitted() {
			l.dropPeer(p)
		}
	case p != l.peers.self:
		lost := l.overdue(p) && p.presence.silent.Begin(l.state.now)
		if lost {
			l.state.out.Emit(MemberLost{ID: p.id})
		}
		p.presence.silent.Warn(l.state.now, "raft", p.id, &l.state.out)
	}
}

// overdue reports whether a peer should have responded by now. A quiet group asks rarely, so the time starts again when it wakes.
func (l *leadership) overdue(p *peer) bool {
	limit := part.SilentTimeouts * l.state.cfg.ElectionTimeout
	awake := !l.mode.quiet && l.state.now-l.peers.wokeAt > limit
	if !awake {
		limit *= quietFactor
	}
	return p.presence.silence(l.state.now) > limit
}

// idle reports whether the group has no pending work.
func (l *leadership) idle() bool {
	writes := l.replicator.hasNew() || l.state.committed != l.state.log.last()
	calls := len(l.reads.waiting) > 0 || l.handover.pending() || l.change.request != nil
	return !writes && !calls && l.peers.inStep()
}

// noteWork notes that there is something to do. A quiet leader speaks up at once, and must hear from a quorum in time again.
func (l *leadership) noteWork() {
	l.workAt = l.state.now
	if l.mode.quiet {
		l.mode.setQuiet(false)
		l.beat = true
		l.beatDue = l.state.now
		l.contact.wake()
		l.peers.wake()
	}
}

// handover transfers the leadership (thesis §3.10), one attempt at a time. An attempt has three steps of one election timeout each:
//  1. Wait for a fit voter, while proposals go on.
//  2. Refuse proposals, until that voter has the whole log.
//  3. Tell it to campaign.
type handover struct {
	state   *state
	summons *summons
	peers   *tracker
	contact *quorumContact

	handoverAttempt
	stayUntil instant // after a failed attempt no voter is preferred until then
}

type handoverAttempt struct {
	id       uint64
	wanted   coterie.NodeID // the voter that the call names; "" for any voter
	target   coterie.NodeID // the fit voter, from step 2 on
	deadline instant        // the end of the current step; 0 if no attempt is in progress
	sent     bool           // step 3 has begun
}

func (h *handover) pending() bool { return h.deadline != 0 }

// possible reports whether a voter could take over. "" stands for any other voter.
func (h *handover) possible(wanted coterie.NodeID) bool {
	return slices.ContainsFunc(h.peers.all, func(p *peer) bool {
		if wanted == "" {
			return p.eligible() && p != h.peers.self && !p.presence.closed
		}
		return p.eligible() && p.id == wanted
	})
}

func (h *handover) begin(id uint64, wanted coterie.NodeID) {
	h.handoverAttempt = handoverAttempt{id: id, wanted: wanted, deadline: h.state.now + h.state.cfg.ElectionTimeout}
	h.state.metrics.Transfers++
	h.proceed()
}

// successor returns the fit voter that the transfer can go to, "" if there is none yet.
func (h *handover) successor() coterie.NodeID {
	if h.wanted == "" {
		return h.peers.furthest()
	}
	if p := h.peers.find(h.wanted); p != nil && p.eligible() && h.peers.fit(p) {
		return h.wanted
	}
	return ""
}

// proceed takes the steps that have become possible.
func (h *handover) proceed() {
	if h.target == "" {
		h.target = h.successor()
		if h.target == "" {
			return
		}
		h.deadline = h.state.now + h.state.cfg.ElectionTimeout
	}
	p := h.peers.find(h.target)
	if p == nil {
		h.fail()
		return
	}
	if h.sent || p.match < h.state.log.last() {
		return
	}
	h.sent = true
	h.deadline = h.state.now + h.state.cfg.ElectionTimeout
	h.contact.voidLease()
	h.summons.begin(p.id)
}

func (h *handover) tick() {
	if h.pending() && h.state.now >= h.deadline {
		h.fail()
	}
}

// fail ends the attempt. The leader takes proposals again.
func (h *handover) fail() {
	h.state.finish(h.id, ErrTransferFailed)
	h.handoverAttempt = handoverAttempt{}
	h.summons.End() // the target will lack the next entries
	// Each attempt stops all proposals for an election timeout.
	h.stayUntil = h.state.now + 10*h.state.cfg.ElectionTimeout
}

// preferred returns a fit voter of a higher priority that should take over now, or "".
func (h *handover) preferred() (best coterie.NodeID) {
	me, ok := h.state.conf.Find(h.state.cfg.ID)
	if !ok || h.pending() || !h.peers.committedOwnEntry() || h.state.conf.Joint() || h.state.now < h.stayUntil {
		return ""
	}
	priority := me.Priority
	for _, p := range h.peers.all {
		m, ok := h.state.conf.Find(p.id)
		if ok && m.Priority > priority && p.eligible() && h.peers.fit(p) {
			best = p.id
			priority = m.Priority
		}
	}
	return best
}

// summons tells a voter to campaign, and repeats the TimeoutNow in case it is lost. It outlasts the leadership, because a leader that
// has removed itself steps down at once.
//
// A repeat causes no second election. The first message that the target obeys ends its term, and compareTerms drops the others.
// A repeat breaks no lease either, because the sender has stepped down, or has called voidLease.
type summons struct {
	state *state
	net   *messenger

	part.Reminder
	target coterie.NodeID
	term   uint64 // the term in which this node led
}

func (s *summons) begin(target coterie.NodeID) {
	s.target = target
	s.term = s.state.term
	s.send()
	s.Begin(s.state.now, s.state.cfg.ElectionTimeout)
}

// send names the term of begin. Under a later term, the message could force an election during a new lease of this node.
func (s *summons) send() { s.net.send(s.target, &message{kind: kindTimeoutNow, term: s.term}) }

func (s *summons) tick() {
	switch {
	case s.state.now < s.Due():
	case s.state.term != s.term:
		s.End()
	default:
		s.send()
		s.Next(s.state.now)
	}
}
