package paxos

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/snap"
)

// receiving is the snapshot that this node fetches. It is empty except for begun while the node fetches none.
type receiving struct {
	snap.Receiver
	base  base
	confs []savedConf
	group greeting.ID // the cluster whose state the snapshot holds
	chunk int         // the length of the first chunk
	begun uint64      // the transfers of this incarnation so far; each has its own ID and file name
}

// begin starts to receive the snapshot of a first chunk.
func (r *receiving) begin(m *message, seed uint64) {
	id := r.begun + 1
	name := fmt.Sprintf("received-%016x-%x-%x", m.through, seed, id)
	*r = receiving{
		Receiver: snap.Receiver{ID: id, Size: m.snap.Size, Most: fetchBytes},
		base:     base{slot: m.through, snapshot: consensus.Snapshot{Name: name, Size: m.snap.Size, Checksum: m.snap.Checksum}, known: true},
		confs:    slices.Clone(m.confs), group: m.group, begun: id, chunk: len(m.body),
	}
}

// wants reports whether a chunk belongs to this transfer. If the sender has shortened its chunks, the transfer begins again,
// because each question would leave a gap.
func (r *receiving) wants(m *message) bool {
	if len(m.body) < r.chunk && int64(m.offset)+int64(len(m.body)) < m.snap.Size {
		return false
	}
	// Two nodes may write the same state in different bytes. A file with chunks of both would be corrupt.
	return r.base.slot == m.through && r.base.snapshot.Checksum == m.snap.Checksum && r.base.snapshot.Size == m.snap.Size
}

// end finishes or abandons the transfer.
func (r *receiving) end() { *r = receiving{begun: r.begun} }

// fetchBytes is how many bytes of a snapshot may be in flight, or wait to be written.
const fetchBytes = 8 << 20

// takeChunk takes a chunk of a snapshot.
func (f *fetcher) takeChunk(from coterie.NodeID, m *message) {
	f.lag(from, m.through)
	if from != f.from {
		return // another node's snapshot would only replace the incoming snapshot
	}
	r := &f.recv
	if !r.wants(m) {
		if r.Writing() {
			return // a chunk of another snapshot is being written
		}
		if m.offset != 0 {
			// It is the middle of a snapshot that was given up. Or the node that is asked now wrote the same state in other
			// bytes, and the snapshot begun has no rest.
			if m.through == r.base.slot {
				r.end()
				f.noteGap(from)
			}
			return
		}
		r.begin(m, f.state.cfg.Seed)
		// The Receiver waits at most eight times as long. If it waited longer, another node would be asked, which may have
		// another snapshot.
		r.Pull(f.state.now, len(m.body), f.state.cfg.ElectionTimeout/8)
	}
	f.heard = f.state.now
	f.left = 0
	added := r.Add(f.state.now, int64(m.offset), m.body)
	if added {
		f.writeChunk()
	} else {
		f.fetch() // a chunk before it may be missing
	}
}

// fetch asks for the next chunks of the snapshot that is coming in.
func (f *fetcher) fetch() {
	r := &f.recv
	if r.Written() > 0 { // else the first chunk is being written
		for offset, _, ok := r.Ask(f.state.now); ok; offset, _, ok = r.Ask(f.state.now) {
			f.state.metrics.Learns++
			f.state.net.send(f.from, &message{
				kind: kindLearn, ballot: f.state.promised, first: f.state.chosen + 1, through: r.base.slot, offset: uint64(offset),
			})
		}
	}
	f.due = f.state.now + f.state.cfg.ElectionTimeout
	if at, ok := r.Due(); ok {
		f.due = at
	}
}

// writeChunk has the next chunk written, if none is being written.
func (f *fetcher) writeChunk() {
	r := &f.recv
	offset, data, ok := r.Next()
	if ok {
		f.state.out.Emit(consensus.WriteChunk{ID: r.ID, Snapshot: r.base.snapshot, Offset: offset, Data: data})
	}
}

// chunkWritten goes on with the incoming snapshot, and reports whether all of it is written.
func (f *fetcher) chunkWritten(id uint64, err error) (complete bool) {
	r := &f.recv
	// A late response may belong to an abandoned transfer. If it counted, an incomplete file could replace the log.
	if r.ID != id || !r.Writing() {
		return false
	}
	f.heard = f.state.now // the sender is not to blame for the time that the write took
	complete = r.Wrote(f.state.now, err)
	// The file lacks a chunk or is damaged, so it must not replace the log.
	if err != nil {
		f.state.metrics.ChunkErrors++
		r.end()
		f.due = f.state.now + f.state.cfg.ElectionTimeout // without a pause, a full disk would be refilled at the network's speed
		return false
	}
	if !complete {
		f.writeChunk()
		f.fetch()
	}
	return complete
}

// mayInstall reports whether a received snapshot that ends with the slot may replace the log. An older snapshot would take the
// state machine back. A leader must step down first.
//
// Suppose that the leader a has proposed x in slot 5, and the snapshot hides that y was chosen there.
// The next heartbeat of a would say that slot 5 is chosen, and a follower with x would apply x.
func (s *server) mayInstall(slot uint64) bool { return slot > s.state.chosen && s.state.lead == nil }

func (s *server) handleSnapshot(from coterie.NodeID, m *message) {
	switch {
	case m.onlyAddress():
		s.handleAddress(from, m)
	case s.mayInstall(m.through):
		s.fetcher.takeChunk(from, m)
	}
}

func (s *server) chunkWritten(id uint64, err error) {
	if spool := &s.supplier.spool; spool.Owns(id) {
		spool.ChunkWritten(id, err)
		return
	}
	complete := s.fetcher.chunkWritten(id, err)
	// install releases the log. With an incomplete file, nothing here would hold those slots.
	if complete {
		s.install()
	}
}

// install puts the received snapshot in the place of the slots through its own. Later slots stay as they are: the
// promises for their accepted values still hold.
func (s *server) install() {
	r := s.fetcher.recv
	s.fetcher.recv.end()
	if !s.mayInstall(r.base.slot) {
		s.state.out.Emit(consensus.Superseded{Name: r.base.snapshot.Name})
		return
	}
	confs, err := s.state.restoreConfs(r.confs)
	// Without the members of the snapshot, this node would count the wrong quorums; see countVotes.
	if err != nil {
		s.state.metrics.ChunkErrors++
		s.state.out.Emit(consensus.Superseded{Name: r.base.snapshot.Name})
		return
	}
	old := s.state.base
	oldConfs := s.state.savedConfs(old.slot)
	s.state.discardThrough(r.base.slot)
	s.supplier.spool.Clear()
	s.supplier.spool.noteSnapshot(r.base.snapshot)
	// The ballot could count the promise of a lost disk, see ballotSurvivesRenewal.
	if s.state.candidacy != nil {
		s.becomeFollower("") // the snapshot may hide a renewal
	}
	s.state.setBase(r.base, confs)
	s.state.resumeAtBase()
	s.state.outer.installing(r.group)
	s.state.saveBase()
	s.state.metrics.Installs++
	s.state.out.Emit(consensus.Installed{Index: r.base.slot, Snapshot: r.base.snapshot})
	s.supplier.snapshots.retire(s.state.now, &s.state.out, old, oldConfs)
	s.book.setSource(s.fetcher.from)
	s.configured()
	s.advance()
	if s.fetcher.lacksSlots() {
		s.fetcher.learn()
	}
}

// useSnapshot makes a snapshot of this node the base. The caller compacts the log, and saves the base.
func (s *server) useSnapshot(slot uint64, snapshot consensus.Snapshot) {
	s.state.rebase(slot, snapshot)
	s.supplier.spool.noteSnapshot(snapshot)
}

// compact releases the slots before a new base, but for a tail.
func (s *server) compact() {
	if s.fetcher.recv.base.known {
		s.supplier.spool.forgetStragglers() // the driver writes one file at a time, and the incoming snapshot replaces this log
	}
	s.supplier.spool.cutLogThrough(s.supplier.tail(s.state.base.slot))
	s.state.saveBase()
}

// maxNoops is how many slots the membership changes since the last snapshot may fill. That is eight changes with the default Alpha.
const maxNoops = 1 << 15

// compactNoops asks for a snapshot when a membership change has ended, if the changes have filled too many slots.
// Earlier batches have emitted the slots through before.
//
// Each change fills up to Alpha slots with no-ops. They have no bytes, so Driver.SnapshotBytes would let a million of them pile up.
// Each new member would fetch them all, and contact all past members on the way.
func (s *server) compactNoops(before uint64) {
	st := s.state
	if !st.owner.Snapshots || (len(st.confs)-1)*st.cfg.Alpha < maxNoops {
		return
	}
	if last := st.confs.newest().from - 1; before < last && last <= st.delivery.emitted {
		st.out.Emit(consensus.SnapshotDue{})
	}
}
