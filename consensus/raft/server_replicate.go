package raft

import (
	"math"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// replicator is the sender of AppendEntries. It encodes each run of entries once, for the journal and for all peers.
// It sends no entry after saved, so the entries after saved exist nowhere else.
type replicator struct {
	state     *state
	net       *messenger
	outer     questions
	mode      *quietMode
	peers     *tracker
	spool     *spooledLog
	snapshots *snapshotSender

	saved   uint64  // the entries through it are in records
	batches []batch // the appends that were encoded since the last saveNew
}

// batch is an encoded append.
type batch struct {
	prev, last uint64
	bytes      int
	stripped   bool
	payload    []byte
}

// hasNew reports whether the log has entries without a record. See saveNew for the loss of an entry that counts without one.
func (r *replicator) hasNew() bool { return r.saved < r.state.log.last() }

// someLag reports whether some peer would be sent entries now.
func (r *replicator) someLag() bool {
	for _, p := range r.peers.all {
		if p != r.peers.self && r.maySend(p) {
			return true
		}
	}
	return false
}

// broadcast saves the new entries, and sends each peer the entries that it lacks. With beat, the other peers get a heartbeat.
func (r *replicator) broadcast(beat bool) {
	r.saveNew()
	for _, p := range r.peers.all {
		p.beginBatch()
		if p != r.peers.self && r.maySend(p) {
			r.sendEntries(p)
		}
	}
	if beat {
		for _, p := range r.peers.all {
			if p != r.peers.self && !p.sentNow {
				r.sendHeartbeat(p)
			}
		}
	}
	clear(r.batches)
}

// saveNew makes records of the entries that have none. The leader acknowledges them by a message to itself, after the sync.
//
// Suppose that a counted its unsaved copy of entry 7, committed it with b, and crashed. Then a could elect c, which lacks entry 7.
func (r *replicator) saveNew() {
	r.batches = r.batches[:0] // their headers are outdated
	if !r.hasNew() {
		return
	}
	for r.hasNew() {
		b := r.encode(&r.state.log, r.saved, r.state.log.last(), false, math.MaxInt)
		r.state.saveEntries(b.payload[greeting.EnvelopeBytes:], b.last)
		r.adopt(&b)
		r.saved = b.last
	}
	if r.state.cfg.owner.Batches {
		r.state.out.Emit(replica.Copied{})
	}
	own := message{kind: kindAppendReply, term: r.state.term, matchIndex: r.saved, round: r.peers.round, configIndex: r.state.conf.index}
	r.net.send(r.state.cfg.ID, &own)
}

// adopt makes the new entries of an append take their commands from its bytes, as the entries of a follower do. The log then holds
// no buffer of a proposer. No entry after saved is committed, so no event shares these entries yet.
//
// Suppose that an entry kept its command in the driver's buffer. Later proposals would overwrite it, and the replicas would diverge.
func (r *replicator) adopt(b *batch) {
	end := len(b.payload)
	for index := b.last; index > b.prev; index-- {
		e := r.state.log.at(index)
		n := len(e.Command)
		if n > 0 {
			e.Command = b.payload[end-n : end : end]
		}
		end -= entryLen(e, n, r.state.term)
	}
}

// maySend reports whether a peer lacks entries, and the flow control permits another append.
func (r *replicator) maySend(p *peer) bool {
	switch {
	// A resigning leader rejects its unsaved entries. A sent entry could still commit, and the client's retry would write twice.
	case p.next > r.lastFor(p), p.mode == installing:
		return false
	case p.mode == probing:
		return !p.probeSent
	}
	return p.inflight.open(r.state.cfg.MaxInflightMessages, r.state.cfg.MaxInflightBytes)
}

// sendEntries is the leader's rule of figure 2 for a peer that lags: it gets the entries from nextIndex on. They promise nothing
// about this node's disk, so they leave before they are durable here (thesis §10.2.1).
func (r *replicator) sendEntries(p *peer) {
	if p.next < r.state.conf.index && p.inflight.empty() {
		r.introduce(p) // the entries that come now may hold addresses that the members have left
	}
	for r.maySend(p) {
		if p.next <= r.spool.startFor(p) { // the entries are gone, or unfit for this peer: see witnessedUntil
			r.snapshots.begin(p)
			return
		}
		log := r.spool.logFor(p)
		if log == nil {
			return
		}
		b := r.encode(log, p.next-1, min(r.lastFor(p), log.last()), p.getsNoCommands(), r.snapshots.chunks.Bytes(p.id, math.MaxInt))
		early := p.next > 1 || !r.outer.syncsFirstEntry()
		r.net.sendAppend(p.id, b.payload, early)
		p.sentEntries(&b, r.state.committed)
	}
}

// sendHeartbeat sends an append without entries. It names the entry before nextIndex, so a peer that has missed an append
// rejects it. A peer that needs a snapshot is asked for nothing.
func (r *replicator) sendHeartbeat(p *peer) {
	prev := p.next - 1
	if p.mode == installing || prev < r.spool.startFor(p) {
		r.snapshots.refresh(p)
		prev = 0
	}
	if p.match == 0 || p.presence.silent.Lasts() { // its disk can have been wiped since it answered, and its config file can be old
		r.introduce(p)
	}
	p.sentHeartbeat(min(r.state.committed, prev))
	r.net.sendAppend(p.id, r.encodeHeartbeat(prev), true)
}

// introduce sends the members and their addresses to a peer that has not answered in this term. The peer may have
// joined with an empty log, or its log may not name this leader. It could not answer then.
func (r *replicator) introduce(p *peer) {
	if slices.ContainsFunc(r.state.conf.Members, func(m Member) bool { return m.Address != "" }) {
		// The appends leave early too, and must not overtake it.
		r.net.sendEarly(p.id, &message{kind: kindIntroduce, term: r.state.term, members: r.state.conf.Membership})
	}
}

// handleRejection moves next back to where the logs may agree (§5.3). The follower's hint lets it skip whole terms.
func (r *replicator) handleRejection(p *peer, m *message) {
	if !p.awaitsRejection(m.rejectedIndex) {
		return
	}
	r.state.metrics.Refusals++
	if m.agreeIndex == 0 && p.match == 0 && !p.seat.witness { // it would replay the whole log
		p.setFloor(r.state.witnessedUntil(p.id, r.spool.start()))
	}
	// An entry cannot agree if its term is later than the term of the follower's entry at the hint.
	agree := min(m.agreeIndex, m.rejectedIndex-1)
	for agree > p.match && agree > r.spool.start() && r.spool.termOf(agree) > m.agreeTerm {
		agree--
	}
	p.probe(max(agree, p.match) + 1)
	// A follower whose state machine is slow rejects appends again and again.
	p.inflight.narrow(r.snapshots.chunks.Bytes(p.id, r.state.cfg.MaxMessageBytes))
}

// updateFlow decides how the leader sends to a peer that has accepted an append, and measures how far the peer is behind.
func (r *replicator) updateFlow(p *peer, m *message) {
	if p.mode == installing && p.match >= min(p.transfer.base.index, r.spool.startFor(p)) {
		r.snapshots.end(p)
	}
	p.accepted()
	r.peers.measure(p, m)
	p.catchUp.setLoading(m.hasApplied && m.applied == 0)
	if p.mode == replicating && p.logPace.current && !p.catchUp.loading { // a peer that loads a snapshot still needs the spool
		p.catchUp.end()
	}
}

// header returns an AppendEntries without its entries.
func (r *replicator) header(prev uint64) message {
	m := message{
		kind: kindAppend, term: r.state.term, prevIndex: prev, commit: r.state.committed, round: r.peers.round, configIndex: r.state.conf.index,
		quiet: r.mode.quiet, leaseless: !r.state.cfg.LeaseReads,
	}
	if prev > 0 {
		m.prevTerm = r.spool.termOf(prev)
	}
	r.net.stamp(&m)
	return m
}

func (r *replicator) encodeHeartbeat(prev uint64) []byte {
	for i := range r.batches {
		if b := &r.batches[i]; b.prev == prev && b.last == prev {
			return b.payload
		}
	}
	m := r.header(prev)
	payload := r.net.encode(&m)
	r.batches = append(r.batches, batch{prev: prev, last: prev, payload: payload})
	return payload
}

// strippedSize is the least number of bytes that an entry without its command counts, in the limits on messages and on
// bytes in flight.
const strippedSize = 8

// encode returns an append of the entries in (prev, through], as many as a message holds. It reuses the bytes that were
// already encoded in this Ready: peers in step, and the journal, get the same bytes. A witness gets entries without
// their commands. fit bounds the encoded entries, for a transport that has rejected a message.
func (r *replicator) encode(log *entryLog, prev, through uint64, stripped bool, fit int) batch {
	for i := range r.batches {
		// A voter that got the bytes for a witness would acknowledge entries without their commands, and lose those writes.
		if b := &r.batches[i]; b.prev == prev && b.last > prev && b.last <= through && b.stripped == stripped && len(b.payload) <= fit {
			return *b
		}
	}
	last := prev
	bytes := 0
	size := 0
	for last < through {
		e := log.at(last + 1)
		n := len(e.Command)
		counted := n
		if stripped && !e.Internal {
			n = 0
			counted = strippedSize
		}
		if last > prev && (bytes+counted > r.state.cfg.MaxMessageBytes || size+n > fit) {
			break
		}
		last++
		bytes += counted
		size += entryLen(e, n, r.state.term)
	}
	m := r.header(prev)
	m.count = int(last - prev)
	payload := r.net.labels.envelope(make([]byte, 0, greeting.EnvelopeBytes+m.headerLen()+size))
	payload = appendHeader(m.header(payload), &m)
	for entries := range log.runs(prev, last) {
		for i := range entries {
			// A witness needs the configurations. Without them it would not know that it lacks commands, see getsNoCommands.
			if stripped && !entries[i].Internal {
				payload = appendEntry(payload, &consensus.Entry{Term: entries[i].Term}, r.state.term)
				continue
			}
			payload = appendEntry(payload, &entries[i], r.state.term)
		}
	}
	b := batch{prev, last, bytes, stripped, payload}
	r.batches = append(r.batches, b)
	return b
}

// handleAppendReply applies the rules for leaders of figure 2 to the response of a peer. The leader's own response comes from its
// disk, see saveNew.
func (s *server) handleAppendReply(from coterie.NodeID, m *message) {
	l := s.lead
	if l == nil {
		return
	}
	p := l.acceptReply(from, m)
	if p == nil {
		return
	}
	// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry (§5.3)."
	if m.rejected {
		l.disks.checkRejection(p, m)
		l.replicator.handleRejection(p, m)
		// The peer needs a snapshot, and the next commit may need the peer. So a restarted leader takes the commits in its journal.
		if p.floor > s.state.committed {
			s.commitTo(min(s.state.replayedCommit, s.state.log.last()))
		}
		return
	}
	// Such a match would count as a copy of the next entries. They would commit without a majority, and the next leader could lack them.
	if m.matchIndex > s.state.log.last() {
		return // No correct peer says so: the response is of this leader's term, and the leader's log only grows.
	}
	// "If successful: update nextIndex and matchIndex for follower (§5.3)."
	// A late response names fewer entries than the peer has, so matchIndex does not follow it.
	if m.matchIndex > p.match {
		p.advance(m.matchIndex, m.round, s.state.cfg.MaxInflightBytes)
		if p.seat.votes() {
			s.advanceCommit()
		}
	}
	if s.lead == nil {
		return // A leader steps down when it has committed its own removal.
	}
	l.replicator.updateFlow(p, m)

	// These procedures wait for the progress of a peer.
	if !p.disk.counts() {
		l.disks.restore(p)
	}
	if l.change.request != nil {
		s.appendMembers(l.change.proceed())
	}
	if l.handover.pending() {
		l.handover.proceed()
	}
	if p.seat.leaving && min(p.match, p.committed, s.state.committed) >= s.state.conf.index { // it knows of its removal
		l.dropPeer(p)
	}
}

// advanceCommit is the last rule of figure 2. The commit index becomes the highest index that a majority has matched, if the
// entry there is of the leader's term (§5.4.2). See ofOwnTerm and quorumOf for the entries that would be lost otherwise.
func (s *server) advanceCommit() {
	peers := &s.lead.peers
	index := peers.quorumOf(matchOf)
	if index <= s.state.committed || !peers.ofOwnTerm(index) {
		return
	}
	s.commitTo(index)
	if s.lead != nil {
		s.lead.reads.serveConfirmed()
	}
}

// ofOwnTerm reports whether an entry is of the leader's term. A majority of copies commits only such an entry (figure 8).
//
// Suppose that only a has entry 2 of term 2, and only c has entry 2 of term 3. In term 4, a copies its entry to b and crashes.
// The last term of c is still the highest. So b elects c, which replaces an entry that a majority had.
func (t *tracker) ofOwnTerm(index uint64) bool { return index >= t.begin }

// commitTo learns that the log is decided through an index that it holds.
//
// The commit index never goes back. Suppose that b has applied entry 7, and a new leader still has the commit index 5. If b took
// that index, it could install a late snapshot of entry 6, and its state would go back in time.
func (s *server) commitTo(index uint64) {
	if index <= s.state.committed {
		return
	}
	s.state.setCommitted(index)
	s.trace.event(TraceCommit)
	s.afterCommit()
}
