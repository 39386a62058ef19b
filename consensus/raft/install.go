package raft

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// transfer is the leader's side of InstallSnapshot (§7): a snapshot on its way to a peer.
type transfer struct {
	snap.Push
	base   base
	sentAt instant // for a snapshot without data: the time of its last message
}

// receiving is the follower's side: a snapshot that is coming in.
type receiving struct {
	snap.Receiver
	from  coterie.NodeID
	base  base
	pause instant // after an error nothing is written until then
	epoch uint64
	group uint64 // the cluster of the sender
	count uint64 // the snapshots that have begun to come in; it makes the names of their files unique
}

// clear drops the snapshot.
func (r *receiving) clear() { *r = receiving{count: r.count} }

// continues reports whether a chunk belongs to the snapshot that is coming in.
func (r *receiving) continues(m *message) bool {
	return r.base.index == m.index && r.base.term == m.at && r.base.snapshot.Checksum == m.snap.Checksum &&
		r.base.snapshot.Size == m.snap.Size
}

// begin starts to receive the snapshot of a chunk. It buffers at most maxBytes.
func (r *receiving) begin(m *message, incarnation uint64, maxBytes int) {
	r.count++
	file := consensus.Snapshot{Size: m.snap.Size, Checksum: m.snap.Checksum}
	if file.Size != 0 {
		file.Name = fmt.Sprintf("received-%016x-%016x-%x", m.index, incarnation, r.count)
	}
	r.base = base{m.index, m.at, m.members, file, true}
	r.Receiver = snap.Receiver{ID: r.count, Size: file.Size, Most: maxBytes}
}

// startFor returns the index after which a peer can get the log as entries.
func (c *Core) startFor(p *peer) uint64 {
	if p.seat.witness {
		return max(c.log.start, p.floor)
	}
	return max(c.logStart(), p.floor)
}

// witnessedUntil returns the index of the configuration that ended the last time of a node as a witness; 0 if this log shows no
// such time. A wiped node that replayed that time would take its disk for the disk of a witness, see lacksCommands.
func (c *Core) witnessedUntil(id coterie.NodeID) (index uint64) {
	if c.logStart() < c.log.start {
		index = c.log.start // the spool may hold such a time
	}
	witness := c.base.members.isWitness(id)
	for i := c.log.start + 1; i <= c.log.last(); i++ {
		if e := c.log.at(i); e.Internal && len(e.Command) > 0 {
			members, _ := decodeMembership(e.Command) // it was checked before it entered the log
			if witness {
				index = i
			}
			witness = members.isWitness(id)
		}
	}
	return index
}

// beginTransfer sends a peer the snapshot, because entries that it needs are gone (§7).
func (c *Core) beginTransfer(p *peer) {
	b := c.base
	if p.seat.witness {
		var ok bool
		if b, ok = c.witnessBase(p.id); !ok {
			return // it would not know itself; the next heartbeat tries again
		}
	} else if b.index < c.startFor(p) { // after the snapshot there would be a gap
		p.behind = true
		c.demandSnapshot()
		return
	}
	p.mode, p.probeSent, p.behind = installing, false, true
	p.inflight.clear()
	p.transfer = &transfer{base: b}
	if !replica.IsStub(b.snapshot.Name) {
		c.metrics.SnapshotsSent++
	}
	c.pushSnapshot(p)
	if b.snapshot.Size == 0 {
		c.sendChunk(p, 0, nil)
	}
}

// pushSnapshot sends the snapshot from its first piece on. The answer of a peer that has more moves the transfer forward.
func (c *Core) pushSnapshot(p *peer) {
	file := snap.File(p.transfer.base.snapshot)
	p.transfer.Push = c.sender.Begin(c.now, p.id, file, c.cfg.SnapshotChunkBytes, c.cfg.MaxInflightBytes, c.cfg.ElectionTimeout/2)
	c.readChunks(p)
}

// resumeSending goes on at once with a snapshot for a peer that answers after a long silence. The log behind the snapshot may be
// gone by then: a peer that has nothing of the snapshot gets the newest one instead.
func (c *Core) resumeSending(p *peer) {
	t := p.transfer
	if t.base.index < c.logStart() && t.Offset() == 0 {
		c.endSending(p, p.match+1)
		return
	}
	c.pushSnapshot(p)
}

// readChunks asks for the pieces that may be sent now. To read a stub makes the application write its whole state, and an
// absent peer is not worth that.
func (c *Core) readChunks(p *peer) {
	if replica.IsStub(p.transfer.base.snapshot.Name) && p.presence.silence(c.now) > 2*c.cfg.ElectionTimeout {
		return
	}
	for _, piece := range c.sender.Next(c.now, &p.transfer.Push) {
		c.out.Emit(consensus.ReadChunk{ID: piece.ID, Name: piece.File.Name, Offset: piece.Offset, Limit: piece.Length})
	}
}

// ChunkRead sends a chunk that was asked for.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.enter(now)
	defer c.checkInvariants()
	if c.spool.Owns(id) {
		c.spool.ChunkRead(id, data, err)
		return
	}
	piece, ok := c.sender.Done(id)
	if !ok || c.lead == nil {
		return
	}
	switch p := c.lead.find(piece.To); {
	case p == nil || p.transfer == nil: // the transfer is over
	case err != nil || len(data) == 0:
		// The file is gone or broken. The next heartbeat probes the peer again, and then it gets the newest snapshot.
		if !replica.IsStub(piece.File.Name) {
			c.metrics.ChunkErrors++
		}
		if piece.File.Name == c.base.snapshot.Name {
			c.cut.damaged = true
			c.demandSnapshot()
		}
		c.endSending(p, p.match+1)
		p.probeSent = true
	case p.transfer.Sent(c.now, piece.Offset):
		c.sendChunk(p, piece.Offset, data)
	}
}

// TooLarge says that the transport has refused a message of so many bytes. It reports whether the batches and the pieces of snapshots
// for that peer are shorter from now on. It is meant for host.Config.TooLarge.
func (c *Core) TooLarge(now time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	if c.enter(now); c.lead == nil {
		return false
	}
	p := c.lead.find(to)
	shorter = p != nil && c.sender.Refused(to, bytes)
	if shorter && p.transfer != nil {
		c.pushSnapshot(p)
	}
	return shorter
}

func (c *Core) sendChunk(p *peer, offset int64, data []byte) {
	t := p.transfer
	t.sentAt = c.now
	m := message{
		kind: kindSnapshot, term: c.term, index: t.base.index, at: t.base.term, epoch: c.conf.index,
		members: t.base.members, snap: t.base.snapshot, hint: uint64(offset), body: data,
	}
	c.stamp(&m)
	c.trace(TraceSend, &m, p.id)
	c.out.SendEarly(p.id, m.encode(make([]byte, 0, len(data)+512)))
}

// tickTransfers sends again what a peer has not confirmed in time.
func (c *Core) tickTransfers() {
	for _, p := range c.lead.peers {
		if p.transfer != nil {
			c.readChunks(p)
		}
	}
}

// refreshSnapshot is called at every heartbeat to a peer that needs a snapshot. If the peer has not begun, and has been silent, it
// gets a newer snapshot if there is one. A snapshot without data has no pieces that could be missing: it is repeated.
// A stub is announced in the same way, because a former witness answers no heartbeat.
func (c *Core) refreshSnapshot(p *peer) {
	t := p.transfer
	switch {
	case t == nil || c.now-max(t.sentAt, t.Heard()) < c.cfg.ElectionTimeout/2:
	case t.Offset() == 0 && t.base.index < c.base.index:
		c.endSending(p, p.match+1)
	case t.base.snapshot.Size == 0 || replica.IsStub(t.base.snapshot.Name):
		c.sendChunk(p, 0, nil)
	}
}

// handleSnapshotReply goes on where the peer is: behind what it has written.
func (c *Core) handleSnapshotReply(from coterie.NodeID, m *message) {
	if c.lead == nil {
		return
	}
	p := c.lead.find(from)
	if p == nil || p.mode != installing || m.epoch < p.seat.since || m.index != p.transfer.base.index {
		return
	}
	p.presence.heard = c.now
	t := p.transfer
	if m.hint > uint64(t.base.snapshot.Size) {
		return
	}
	t.Arrived(c.now, int64(m.hint))
	c.readChunks(p)
}

// endSending ends a transfer, and goes on with the log after it.
func (c *Core) endSending(p *peer, next uint64) {
	name := p.transfer.base.snapshot.Name
	p.transfer = nil
	p.mode, p.probeSent, p.next = probing, false, next
	c.release(name)
}

// sends reports whether the snapshot of that name is on its way to the peer.
func (p *peer) sends(name string) bool {
	return p.transfer != nil && p.transfer.base.snapshot.Name == name
}

// release retires a snapshot for good if it was kept only for a transfer that is over.
func (c *Core) release(name string) {
	if i := slices.Index(c.lead.retired, name); i >= 0 {
		c.lead.retired = slices.Delete(c.lead.retired, i, i+1)
		c.retire(name)
	}
}

// handleSnapshot takes one chunk of InstallSnapshot (§7, figure 13).
func (c *Core) handleSnapshot(from coterie.NodeID, m *message) {
	if c.role != Follower || c.leader != from {
		c.becomeFollower(c.term, from)
	}
	c.timer.heardLeader(c.now, false)
	c.follow.epoch = max(c.follow.epoch, m.epoch)
	if m.index <= c.committed {
		c.requireSame(m.index, m.at)
	}
	if !c.wants(m.index) {
		// This node has all of it already.
		c.follow.ack.begin(from, c.term, m)
		c.follow.ack.accept(c.committed)
		return
	}
	if m.snap.Size == 0 && !m.members.isWitness(c.cfg.ID) {
		return // only a witness can do without the data
	}
	r := &c.recv
	r.from, r.epoch, r.group = from, m.epoch, m.group
	if !r.continues(m) {
		if r.Writing() {
			return // the chunk of another snapshot is being written; this one will be sent again
		}
		r.begin(m, c.ask.Epoch, c.cfg.MaxInflightBytes)
	}
	r.Reorder = c.follow.early.reorders
	switch {
	case m.snap.Size == 0:
		c.install()
	case c.now < r.pause:
	case r.Add(c.now, int64(m.hint), m.body):
		c.writeChunk()
	default:
		c.sendProgress() // a gap, or an answer was lost
	}
}

// resumeIntake tells the leader after a pause where this node is.
func (c *Core) resumeIntake() {
	if r := &c.recv; r.pause != 0 && c.now >= r.pause {
		r.pause = 0
		c.sendProgress()
	}
}

// writeChunk has the next chunk written, if none is being written. Several may have come meanwhile.
func (c *Core) writeChunk() {
	r := &c.recv
	if offset, data, ok := r.Next(); ok {
		c.out.Emit(consensus.WriteChunk{ID: r.ID, Snapshot: r.base.snapshot, Offset: offset, Data: data})
	}
}

// ChunkWritten goes on with the snapshot that is coming in, or installs it.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.enter(now)
	defer c.checkInvariants()
	if c.spool.Owns(id) {
		c.spool.ChunkWritten(id, err)
		return
	}
	r := &c.recv
	if r.ID != id || !r.Writing() {
		return
	}
	switch whole := r.Wrote(c.now, err); {
	case err != nil:
		// The snapshot begins again after a pause: a disk that is full is not filled without end at the network's speed.
		c.metrics.ChunkErrors++
		r.pause = c.now + c.cfg.ElectionTimeout/2
	case whole:
		c.install()
	default:
		c.sendProgress()
		c.writeChunk()
	}
}

// wants reports whether a snapshot through an index is newer than the state of this node. A node whose entries have no data
// needs a snapshot that covers all of them. To forget one of them would take back an acknowledgement.
func (c *Core) wants(index uint64) bool {
	if c.withholdsAcks() {
		return index >= c.log.last()
	}
	return index > c.committed
}

func (c *Core) sendProgress() {
	r := &c.recv
	if r.from == c.leader {
		c.send(r.from, &message{
			kind: kindSnapshotReply, term: c.term, index: r.base.index, hint: uint64(r.Written()), epoch: r.epoch,
		})
	}
}

// install puts the received snapshot in the place of the log through its index. The entries behind it are kept only if the log
// agrees with the snapshot there. A snapshot that is not newer than the commit index is removed.
func (c *Core) install() {
	r := c.recv
	c.recv.clear()
	if c.wants(r.base.index) {
		c.replaceLog(r.base)
		c.followData(r.group)
	} else {
		c.retire(r.base.snapshot.Name)
	}
	if r.from == c.leader {
		c.follow.ack.begin(r.from, c.term, &message{epoch: r.epoch})
		c.follow.ack.accept(c.committed)
	}
}

// replaceLog makes a received snapshot the base.
func (c *Core) replaceLog(b base) {
	old := c.base.snapshot.Name
	agrees := c.log.matches(b.index, b.term)
	for i := c.apply.emitted; i < c.log.last(); i++ {
		// The snapshot hides the outcome of this proposal.
		if e := c.log.at(i + 1); e.ID != 0 && (i < b.index || !agrees) {
			c.reject(e.ID, coterie.ErrUnknownOutcome)
		}
	}
	if agrees {
		c.log.compact(b.index)
	} else {
		c.log.reset(b.index, b.term)
		c.conf.logged = nil
	}
	c.base, c.conf.arrivals = b, nil
	c.rebased()
	c.conf.compact(b.index)
	c.committed = b.index
	c.apply.restart(&c.log, b.index)
	c.adoptNewest()
	c.saveBase()
	c.metrics.Installs++
	if !c.witness {
		c.apply.loading = true
		c.out.Emit(consensus.Installed{Index: b.index, Snapshot: b.snapshot})
	}
	c.trace(TraceSnapshot, nil, "")
	c.retire(old)
	c.afterCommit()
}
