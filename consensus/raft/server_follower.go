package raft

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/snap"
)

// handleAppend is the receiver of AppendEntries, with the five steps of figure 2. compareTerms has done step 1: the term is this
// node's. The entries of the message stand behind the end of the log.
func (s *server) handleAppend(from coterie.NodeID, m *message, payload []byte) {
	f := &s.follow
	if m.count > manyEntries {
		defer m.releaseEntries(&s.state.log)
	}
	s.acceptLeader(from, m.quiet)
	s.timer.setLeaseless(m.leaseless)
	s.recv.resume()
	f.setExpelled(false)
	if m.count == 0 {
		s.schedule.heartbeat()
	}
	if f.predatesConfig(m) {
		return
	}
	f.noteConfig(m.configIndex)
	f.ack.begin(from, s.state.term, m.round, m.configIndex)
	if f.matchesPrevious(m) {
		last := s.storeEntries(m, payload)
		// Step 5. The commit index stops at the last entry of the message. Behind it the log may have entries of a deposed
		// leader, which would be applied in the place of the committed ones.
		s.commitTo(min(m.commit, last))
		// The response stops there too, or at the commit index. The leader would count a deposed leader's entries as copies of its own.
		f.ack.accept(max(last, s.state.committed))
	} else {
		// Step 2.
		f.ack.reject(position{m.prevIndex, m.prevTerm})
	}
	s.outer.followed(m.group, m.commit >= m.configIndex)
}

// acceptLeader applies two rules of figure 2 to a message of this term's leader. A candidate becomes a follower, and the wait
// for the next election begins again.
func (s *server) acceptLeader(from coterie.NodeID, quiet bool) {
	// The response may give the leader a lease. A pre-candidate that went on could be elected during that lease, and make reads stale.
	if s.state.role != Follower || s.state.leader != from {
		s.becomeFollower(s.state.term, from)
	}
	s.timer.heardLeader(quiet)
}

// storeEntries is steps 3 and 4 of AppendEntries. It returns the last entry of the message that the log has now.
// The bytes of the message are the record.
//
// Suppose that b kept entry 7 of a deposed leader, and acknowledged the new leader's entry 7. The two would apply different commands.
func (s *server) storeEntries(m *message, payload []byte) (last uint64) {
	last = m.prevIndex + uint64(m.count)
	first := s.follow.firstNew(m)
	switch {
	case first > last: // a late append must not shorten the log, see firstNew
		return last
	case first <= s.state.log.last():
		// Step 3: delete the conflicting entry, and all entries behind it.
		s.state.metrics.Truncated += s.state.log.last() - first + 1
		s.state.truncate(first-1, coterie.ErrUnknownOutcome)
		s.useNewestMembers()
	case s.follow.applyLags(len(m.body)):
		return first - 1 // the leader sends the rest again
	}
	// Step 4: append the new entries.
	s.state.appendReceived(m.entries[first-m.prevIndex-1:])
	for index := first; index <= last; index++ {
		// A configuration applies before its commit. Suppose that this node stores two changes, and hears of neither commit. A
		// majority of the oldest members could elect it, beside a leader of the newest members.
		if isConfiguration(s.state.log.at(index)) {
			s.state.noteConfiguration(index)
			s.useNewestMembers()
		}
	}
	s.state.saveEntries(payload, last)
	return last
}

// follower is a node's volatile state towards its leader. Within a term leaderConfig only grows, unless the cluster changes.
type follower struct {
	state *state
	net   *messenger

	leaderConfig uint64 // the index of the newest configuration that the leader of this term has named in a message
	newcomer     bool   // this incarnation began with an empty log, and has not been a member yet
	expelled     bool   // a leader or its follower has said that this node is not a member, and no append has come since
	ack          reply
}

func (f *follower) forgetLeader()             { f.leaderConfig = 0 }
func (f *follower) noteConfig(index uint64)   { f.leaderConfig = max(f.leaderConfig, index) } // see predatesConfig
func (f *follower) setExpelled(expelled bool) { f.expelled = expelled }

// predatesConfig reports whether the leader has named a newer configuration since it sent an append. The append counts as lost then.
//
// Suppose that the witness w is removed, wiped, and added as a voter. A late append for the witness has entries without their
// commands. If w took them, its state would lack those writes.
func (f *follower) predatesConfig(m *message) bool { return m.configIndex < f.leaderConfig }

// lacksConfig reports whether the leader has a newer configuration than this log.
func (f *follower) lacksConfig() bool { return f.state.conf.index < f.leaderConfig }

func (f *follower) noteStart() { f.newcomer = f.state.log.last() == 0 }

// noteMembership ends the time as a newcomer when the leader's configuration lists this node.
func (f *follower) noteMembership() {
	if f.newcomer && f.state.conf.has(f.state.cfg.ID) && !f.lacksConfig() {
		f.newcomer = false
	}
}

// waitsToJoin reports whether a newcomer has a log that does not list it.
func (f *follower) waitsToJoin() bool {
	return f.newcomer && f.state.conf.index > 0 && !f.state.conf.has(f.state.cfg.ID)
}

// removed reports whether this node knows that it is no longer a member.
func (f *follower) removed() bool {
	// The leader also sends its log to a name that it has removed, as after an AddVoter that came before the node's start.
	if f.newcomer {
		return false
	}
	if f.expelled {
		return true
	}
	if f.state.role == Leader || f.state.conf.index == 0 || len(f.state.conf.Members) == 0 {
		return false
	}
	// The log of a new or wiped disk may end before the addition of this node.
	if f.state.directory.lost != 0 || f.lacksConfig() {
		return false
	}
	// A restart forgets the commit index, and no leader tells it to a removed node.
	final := !f.state.conf.Joint() && (f.state.configCommitted() || f.state.leader == "")
	return final && !f.state.conf.has(f.state.cfg.ID)
}

// matchesPrevious is the consistency check of §5.3: the log must have the entry before the entries of the message.
//
// Suppose that b has entry 7 of a deposed leader. If b took entry 8 of the new leader, it would commit its own entry 7 with it.
func (f *follower) matchesPrevious(m *message) bool {
	if m.prevIndex > f.state.committed {
		return f.state.log.matches(m.prevIndex, m.prevTerm)
	}
	// Committed entries agree with every leader's entries (Leader Completeness), also if a snapshot has replaced them.
	f.state.requireSame(m.prevIndex, m.prevTerm)
	return true
}

// firstNew returns the index of the message's first entry that the log lacks or contradicts; the index after the
// message if there is none. Only a contradiction may shorten the log.
//
// Suppose that b acknowledges entries 7 and 8, and the leader commits them. Then a late append brings only entry 7. If b cut its
// log there, entry 8 would lose its majority.
func (f *follower) firstNew(m *message) uint64 {
	for i := range m.entries {
		index := m.prevIndex + 1 + uint64(i)
		if index <= f.state.committed {
			f.state.requireSame(index, m.entries[i].Term)
		} else if !f.state.log.matches(index, m.entries[i].Term) {
			return index
		}
	}
	return m.prevIndex + uint64(m.count) + 1
}

// applyLags reports whether the state machine is so far behind that a follower takes no more entries. Those that are not
// committed do not count alone: a new leader may need more of them to commit anything.
func (f *follower) applyLags(bytes int) bool {
	return f.state.apply.emitted < f.state.committed && f.state.apply.pending+bytes > f.state.cfg.MaxPendingBytes
}

// sendReply answers the leader at the end of a batch, so the response leaves after the sync. loss is questions.diskLoss.
func (f *follower) sendReply(loss uint64) {
	a := &f.ack
	a.end()
	if a.term != f.state.term {
		return // A later leader may have replaced the entries within this batch. The previous leader would acknowledge writes that are lost.
	}
	m := &message{kind: kindAppendReply, term: a.term, round: a.round, configIndex: a.configIndex, lost: loss}
	switch {
	case a.rejects():
		m.rejected = true
		m.rejectedIndex = a.missing.index
		m.agreeIndex, m.agreeTerm = f.mayAgree(a.missing.index, a.missing.term)
	// An outdated configuration does not show the role of this node. A witness that is added again must get past its own removal.
	case f.state.withholdsAcks() && !f.lacksConfig():
		return
	default:
		m.matchIndex = a.match
		m.hasApplied = !f.state.witness || f.state.withholdsAcks() // a disk without commands has applied nothing, so it is not promoted
		if !f.state.witness && !f.state.apply.loading {
			m.applied = f.state.apply.applied
		}
	}
	f.net.send(a.to, m)
}

// mayAgree returns the last entry, up to an index, that can agree with the log of a leader whose entry there has the given
// term, and that entry's term. The terms of a log never decrease, so that no entry of a newer term can. The leader skips its
// own entries by the same rule. So each response bypasses at least one term (§5.3).
func (f *follower) mayAgree(index, leaderTerm uint64) (agree, term uint64) {
	agree = min(index, f.state.log.last())
	for {
		term, _ = f.state.log.term(agree)
		if term <= leaderTerm || agree <= max(f.state.committed, f.state.log.start) {
			return agree, term
		}
		agree--
	}
}

// reply is the response to the leader that a batch of appends comes to: one message, however many there were.
type reply struct {
	due         bool
	to          coterie.NodeID
	term        uint64
	match       uint64
	missing     position // the earliest entry of the leader that the log lacked or contradicted; index 0 for none
	round       uint64
	configIndex uint64
}

// begin makes a response due, and notes the round and the configuration to echo. A reply is about one term and leader.
func (r *reply) begin(to coterie.NodeID, term, round, configIndex uint64) {
	// Suppose that a batch has entries through 9 from a, and then entry 5 from the next leader c. With the old match, c would
	// count copies of its entries 6 to 9 that this node lacks. It would commit entries that the next leader may lack.
	if !r.due || r.term != term {
		*r = reply{due: true, to: to, term: term}
	}
	r.round = max(r.round, round)
	r.configIndex = max(r.configIndex, configIndex)
}

func (r *reply) end() { r.due = false }

// accept notes that the log agrees with the leader's log through an index.
func (r *reply) accept(match uint64) { r.match = max(r.match, match) }

// reject notes an entry of the leader that the log lacks or contradicts. The reply names the earliest such entry.
func (r *reply) reject(entry position) {
	if r.missing.index == 0 || entry.index < r.missing.index {
		r.missing = entry
	}
}

// rejects reports whether an entry is still missing. A later append of the batch may have brought it.
func (r *reply) rejects() bool { return r.missing.index > r.match }

// handleSnapshot takes one chunk of InstallSnapshot (§7, figure 13).
func (s *server) handleSnapshot(from coterie.NodeID, m *message) {
	s.acceptLeader(from, false)
	s.follow.noteConfig(m.configIndex)
	if m.snapIndex <= s.state.committed {
		s.state.requireSame(m.snapIndex, m.snapTerm)
	}
	switch {
	case !s.recv.wants(m.snapIndex):
		s.follow.acknowledgeCommitted(m.configIndex)
	case m.snap.Size == 0 && !m.members.isWitness(s.state.cfg.ID):
		// A late snapshot for a witness has no data. A node that holds data would lose its state by it.
	default:
		complete := s.recv.add(from, m, s.ask.Epoch)
		if complete {
			s.install()
		}
	}
}

// acknowledgeCommitted answers a snapshot. Only the committed entries are known to agree with the leader's log.
// Later entries may be a deposed leader's, and the leader would count them as copies of its own.
func (f *follower) acknowledgeCommitted(configIndex uint64) {
	f.ack.begin(f.state.leader, f.state.term, 0, configIndex)
	f.ack.accept(f.state.committed)
}

// install puts the received snapshot in the place of the log through its index.
func (s *server) install() {
	in := s.recv.incoming
	s.recv.clear()
	// Appends may have overtaken the snapshot while its chunks were written.
	if s.recv.wants(in.image.index) {
		s.replaceLog(in.image)
		s.outer.followed(in.group, false)
	} else {
		s.retire(in.image.snapshot.Name)
	}
	if in.from == s.state.leader {
		s.follow.acknowledgeCommitted(in.configIndex)
	}
}

// replaceLog makes a received snapshot the base.
func (s *server) replaceLog(b base) {
	old := s.state.base.snapshot.Name
	s.state.installBase(b)
	s.rebased()
	s.useNewestMembers()
	s.state.saveBase()
	s.state.metrics.Installs++
	// Otherwise the state machine would go on behind the snapshot, without the writes in it.
	if !s.state.witness {
		s.state.loadBase()
	}
	s.trace.event(TraceSnapshot)
	s.retire(old)
	s.afterCommit()
}

// snapshotReceiver collects the chunks of one snapshot at a time. It has at most one write in progress.
type snapshotReceiver struct {
	state *state
	net   *messenger

	incoming
	count    uint64 // the snapshots that have begun to come in; it makes the names of their files unique
	reorders bool   // the link from the leader does not keep the order
}

// incoming is a snapshot that is coming in.
type incoming struct {
	snap.Receiver
	image       base
	from        coterie.NodeID
	group       uint64  // the cluster of the sender
	configIndex uint64  // the responses echo it
	pause       instant // after an error nothing is written until then
}

func (r *snapshotReceiver) clear()                      { r.incoming = incoming{} }
func (r *snapshotReceiver) setReordering(reorders bool) { r.reorders = reorders }

// wants reports whether a snapshot through an index is newer than the state of this node.
//
// Suppose that b has applied entry 9, and a late snapshot ends at entry 5. If b installed it, its state would go back in time.
func (r *snapshotReceiver) wants(index uint64) bool {
	if r.state.withholdsAcks() {
		// The entries have no commands, so none may stay. To drop one without a replacement would take back an acknowledgement,
		// and this node could elect a leader without that entry.
		return index >= r.state.log.last()
	}
	return index > r.state.committed
}

// continues reports whether a chunk belongs to the snapshot that is coming in.
//
// Suppose that two leaders have snapshots through the same entry, with different bytes. A file with chunks of both would be corrupt.
func (r *snapshotReceiver) continues(m *message) bool {
	sameEntry := m.position() == position{r.image.index, r.image.term}
	sameBytes := m.snap.Checksum == r.image.snapshot.Checksum && m.snap.Size == r.image.snapshot.Size
	return sameEntry && sameBytes
}

// add takes a chunk. It reports true for a snapshot without data, which is complete at once.
// Any other snapshot must be on the disk first, see Core.ChunkWritten.
func (r *snapshotReceiver) add(from coterie.NodeID, m *message, incarnation uint64) (complete bool) {
	r.from = from
	r.configIndex = m.configIndex
	r.group = m.group
	if !r.continues(m) {
		if r.Writing() {
			return false // the chunk of another snapshot is being written; this one will be sent again
		}
		r.begin(m, incarnation)
	}
	r.Reorder = r.reorders
	if m.snap.Size == 0 {
		return true
	}
	if r.state.now < r.pause {
		return false
	}
	taken := r.Add(r.state.now, int64(m.offset), m.chunk)
	if taken {
		r.writeChunk()
	} else {
		r.sendProgress() // a gap, or a response was lost
	}
	return false
}

func (r *snapshotReceiver) begin(m *message, incarnation uint64) {
	r.count++
	file := consensus.Snapshot{Size: m.snap.Size, Checksum: m.snap.Checksum}
	// The name is unique, so no transfer overwrites the file of the base. A snapshot without data gets none, see lacksCommands.
	if file.Size != 0 {
		file.Name = fmt.Sprintf("received-%016x-%016x-%x", m.snapIndex, incarnation, r.count)
	}
	r.image = base{m.snapIndex, m.snapTerm, m.members, file, true}
	r.Receiver = snap.Receiver{ID: r.count, Size: file.Size, Most: r.state.cfg.MaxInflightBytes}
}

// writeChunk has the next chunk written, if none is being written. Several may have come meanwhile.
func (r *snapshotReceiver) writeChunk() {
	offset, data, ok := r.Next()
	if ok {
		r.state.out.Emit(consensus.WriteChunk{ID: r.ID, Snapshot: r.image.snapshot, Offset: offset, Data: data})
	}
}

// chunkWritten reports whether the snapshot is on the disk now.
// If an incomplete file replaced the log, a restart would find neither the entries nor their state.
func (r *snapshotReceiver) chunkWritten(id uint64, err error) (complete bool) {
	// The result of an abandoned transfer must not count for the current one, which would be installed before its last chunk is written.
	if r.ID != id || !r.Writing() {
		return false
	}
	complete = r.Wrote(r.state.now, err)
	if err != nil {
		// The snapshot begins again after a pause: a disk that is full is not filled without end at the network's speed.
		r.state.metrics.ChunkErrors++
		r.pause = r.state.now + r.state.cfg.ElectionTimeout/2
		return false
	}
	if !complete {
		r.sendProgress()
		r.writeChunk()
	}
	return complete
}

// resume tells the leader after a pause where this node is.
func (r *snapshotReceiver) resume() {
	if r.pause != 0 && r.state.now >= r.pause {
		r.pause = 0
		r.sendProgress()
	}
}

func (r *snapshotReceiver) sendProgress() {
	if r.from == r.state.leader {
		r.net.send(r.from, &message{
			kind: kindSnapshotReply, term: r.state.term, snapIndex: r.image.index, offset: uint64(r.Written()), configIndex: r.configIndex,
		})
	}
}
