package raft

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/snap"
)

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

// ChunkWritten reports the result of writing a chunk of an incoming snapshot. After the last chunk, the Core installs the
// snapshot.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	// Suppose that the node installed an incomplete file, and released its log. A restart would find neither the entries nor their state.
	c.enter(now)
	defer c.checkInvariants()
	if c.server.spool.Owns(id) {
		c.server.spool.ChunkWritten(id, err)
		return
	}
	complete := c.server.recv.chunkWritten(id, err)
	if complete {
		c.server.install()
	}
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
	configIndex uint64  // the answers echo it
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
		r.sendProgress() // a gap, or an answer was lost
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
	// The result of an abandoned transfer must not count for the present one, which would be installed before its last chunk is written.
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
