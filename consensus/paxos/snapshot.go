package paxos

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// receiving is a snapshot that is coming in.
type receiving struct {
	snap.Receiver
	base  base
	confs []savedConf
	group greeting.ID // of the cluster whose state it is
}

// fetchBytes is how many bytes of a snapshot may be in flight, or wait to be written.
const fetchBytes = 8 << 20

// serving is a former snapshot from which another node has asked for a chunk recently.
type serving struct {
	base  base
	confs []savedConf
	until instant
}

// serve reads a piece of the snapshot that is on its way to the other node, or of the newest.
func (c *Core) serve(to coterie.NodeID, slot uint64, offset int64) {
	of := c.base
	for i := range c.served {
		if c.served[i].base.slot == slot {
			c.served[i].until = c.now + 2*c.cfg.ElectionTimeout
			of = c.served[i].base
			slices.SortStableFunc(c.served, func(a, b serving) int { return int(a.until - b.until) })
			break
		}
	}
	if of.slot != slot || offset >= of.snapshot.Size {
		offset = 0
	}
	if of.slot == c.base.slot {
		c.baseUntil = c.now + 2*c.cfg.ElectionTimeout
	}
	// The other node takes the length of the first piece for all pieces.
	if p, ok := c.sender.Serve(to, snap.File(of.snapshot), offset, c.sender.Bytes(to, c.cfg.SnapshotChunkBytes)); ok {
		c.metrics.ChunksSent++
		c.out.Emit(consensus.ReadChunk{ID: p.ID, Name: p.File.Name, Offset: p.Offset, Limit: p.Length})
	}
}

// TooLarge says that the transport has refused a message of so many bytes. It reports whether the pieces of snapshots for
// that node are shorter from now on. It is meant for host.Config.TooLarge.
func (c *Core) TooLarge(_ time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	return c.sender.Refused(to, bytes) && bytes/2 < c.cfg.SnapshotChunkBytes
}

// ChunkRead sends a piece that was asked for.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.enter(now)
	p, ok := c.sender.Done(id)
	if !ok {
		return
	}
	current := p.File.Name == c.base.snapshot.Name
	former := slices.IndexFunc(c.served, func(s serving) bool { return s.base.snapshot.Name == p.File.Name })
	switch {
	case err != nil || len(data) == 0: // damaged or gone: the other node asks again, and gets the newest snapshot
		if !replica.IsStub(p.File.Name) {
			c.metrics.ChunkErrors++
		}
		c.base.damaged = c.base.damaged || current // the driver writes a replacement
		if former >= 0 {
			c.served = slices.Delete(c.served, former, former+1)
			c.out.Emit(consensus.Superseded{Name: p.File.Name})
		}
	case current:
		c.sendPiece(p, c.base, c.savedConfs(c.base.slot), data)
	case former >= 0:
		c.sendPiece(p, c.served[former].base, c.served[former].confs, data)
	}
}

func (c *Core) sendPiece(p snap.Piece, of base, confs []savedConf, data []byte) {
	m := message{
		kind: kindSnapshot, group: c.folder.Group, ballot: c.promised, chosen: of.slot, confs: confs, snap: of.snapshot,
		offset: uint64(p.Offset), body: data,
	}
	c.out.Send(p.To, m.encode(make([]byte, 0, len(data)+512)))
}

// handleSnapshot takes a piece of a snapshot.
func (c *Core) handleSnapshot(from coterie.NodeID, m *message) {
	if len(m.body) == 0 {
		c.handleAddress(from, m)
		return
	}
	if m.chosen <= c.chosen || c.lead != nil {
		return // it is not newer than what this node has; a leader that lacks something first ceases to lead
	}
	c.lag(from, m.chosen)
	if from != c.behind.from {
		return // another node's snapshot would only replace the one that is coming in
	}
	r := &c.recv
	if r.base.slot != m.chosen || r.base.snapshot.Checksum != m.snap.Checksum || r.base.snapshot.Size != m.snap.Size {
		if r.Writing() {
			return // a piece of another one is being written
		}
		if m.offset != 0 {
			// It is the middle of a snapshot that was given up. Or the node that is asked now wrote the same state in other
			// bytes, and the snapshot begun has no rest.
			if m.chosen == r.base.slot {
				*r = receiving{}
				c.behind.due = min(c.behind.due, c.now+c.cfg.HeartbeatInterval/4)
			}
			return
		}
		c.received++
		name := fmt.Sprintf("received-%016x-%x-%x", m.chosen, c.cfg.Seed, c.received)
		*r = receiving{
			Receiver: snap.Receiver{ID: c.received, Size: m.snap.Size, Most: fetchBytes},
			base:     base{slot: m.chosen, snapshot: consensus.Snapshot{Name: name, Size: m.snap.Size, Checksum: m.snap.Checksum}, known: true},
			confs:    slices.Clone(m.confs), group: m.group,
		}
		// The Receiver waits at most eight times as long. If it waited longer, another node would be asked, which may have
		// another snapshot.
		r.Pull(c.now, len(m.body), c.cfg.ElectionTimeout/8)
	}
	c.behind.heard, c.behind.left = c.now, 0
	if r.Add(c.now, int64(m.offset), m.body) {
		c.writePiece()
	} else {
		c.fetch() // a piece before it may be missing
	}
}

// fetch asks for the next pieces of the snapshot that is coming in.
func (c *Core) fetch() {
	r := &c.recv
	if r.Written() > 0 { // else the first piece is being written
		for offset, _, ok := r.Ask(c.now); ok; offset, _, ok = r.Ask(c.now) {
			c.metrics.Learns++
			c.send(c.behind.from, &message{
				kind: kindLearn, ballot: c.promised, first: c.chosen + 1, start: r.base.slot, offset: uint64(offset),
			})
		}
	}
	c.behind.due = c.now + c.cfg.ElectionTimeout
	if at, ok := r.Due(); ok {
		c.behind.due = at
	}
}

// writePiece has the next piece written, if none is being written.
func (c *Core) writePiece() {
	r := &c.recv
	if offset, data, ok := r.Next(); ok {
		c.out.Emit(consensus.WriteChunk{ID: r.ID, Snapshot: r.base.snapshot, Offset: offset, Data: data})
	}
}

// ChunkWritten goes on with the snapshot that is coming in, or installs it.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.enter(now)
	defer c.checkInvariants()
	r := &c.recv
	if r.ID != id || !r.Writing() {
		return
	}
	c.behind.heard = c.now // the time that writing took was not from's
	switch whole := r.Wrote(c.now, err); {
	case err != nil:
		c.metrics.ChunkErrors++
		*r = receiving{}
		c.behind.due = c.now + c.cfg.ElectionTimeout // a disk that is full is not filled without end at the network's speed
	case whole:
		c.install()
	default:
		c.writePiece()
		c.fetch()
	}
}

// install puts the received snapshot in the place of the slots through its own. Later slots stay as they are: the
// promises for their accepted values still hold.
func (c *Core) install() {
	r := c.recv
	c.recv = receiving{}
	if r.base.slot <= c.chosen || c.lead != nil {
		c.out.Emit(consensus.Superseded{Name: r.base.snapshot.Name})
		return
	}
	confs, err := c.restoreConfs(r.confs)
	if err != nil {
		c.metrics.ChunkErrors++
		c.out.Emit(consensus.Superseded{Name: r.base.snapshot.Name})
		return
	}
	for i := max(c.emitted, c.log.start); i < min(c.log.last(), r.base.slot); i++ {
		// No node will report the outcome of a proposal that the snapshot hides.
		if _, e := c.log.at(i + 1); e.ID != 0 {
			c.reject(e.ID, coterie.ErrUnknownOutcome)
		}
	}
	old := c.base
	oldConfs := c.savedConfs(old.slot)
	c.log.compact(r.base.slot)
	c.base, c.confs = r.base, confs
	c.chosen, c.emitted, c.applied = r.base.slot, r.base.slot, r.base.slot
	c.unapplied.Clear()
	if !c.folder.memory.Settled {
		c.peers.Greet() // the snapshot may hide that a node of release 2, which names no proof, was removed and added again
	}
	c.pending = 0
	for i := c.log.start; i < c.log.last(); i++ {
		_, e := c.log.at(i + 1)
		c.pending += len(e.Command)
	}
	c.saveBase()
	c.metrics.Installs++
	c.out.Emit(consensus.Installed{Index: r.base.slot, Snapshot: r.base.snapshot})
	c.retire(old, oldConfs)
	c.teacher = c.behind.from
	c.configured()
	c.setIdentity(r.group, uint64(c.cfg.Alpha))
	c.advance()
	if c.behind.through > c.chosen {
		c.learn()
	}
}

// Compact does log compaction: it puts a snapshot in the place of the slots through index. It keeps a tail before the
// snapshot for nodes that are a little late. A snapshot that could not be read may be replaced at the same slot.
func (c *Core) Compact(now time.Time, index uint64, snapshot consensus.Snapshot) {
	c.enter(now)
	defer c.checkInvariants()
	if index < c.base.slot || index == c.base.slot && !c.base.damaged || index > c.applied {
		c.out.Emit(consensus.Superseded{Name: snapshot.Name})
		return
	}
	old := c.base
	oldConfs := c.savedConfs(old.slot)
	c.base = base{slot: index, snapshot: snapshot, known: true}
	for len(c.confs) > 1 && c.confs[1].from <= index+1 {
		c.confs = c.confs[1:]
	}
	c.log.compact(c.tail(index, old.slot))
	c.saveBase()
	c.metrics.Compactions++
	c.retire(old, oldConfs)
}

// tail returns the slot after which the log is kept, for a snapshot that ends with index. The new snapshot replaces a
// snapshot that ends with the slot fetched. Another node may be about to ask for the slots after fetched.
func (c *Core) tail(index, fetched uint64) uint64 {
	after, bytes := index-min(index, uint64(max(c.cfg.TrailingEntries, 0))), c.cfg.TrailingBytes
	if c.now < c.baseUntil {
		after, bytes = min(after, fetched), 4*bytes
	}
	start := index
	for start > max(after, c.log.start) {
		_, e := c.log.at(start)
		if bytes -= len(e.Command); bytes < 0 {
			break
		}
		start--
	}
	return start
}

// retire releases a snapshot that no record names any more: at once, or when no node asks for it any longer.
func (c *Core) retire(b base, confs []savedConf) {
	askedUntil := c.baseUntil
	c.baseUntil = 0
	if b.snapshot.Name == "" {
		return
	}
	asked := c.sender.Reading(func(p snap.Piece) bool { return p.File.Name == b.snapshot.Name }) || c.now < askedUntil
	if asked && !b.damaged {
		c.served = append(c.served, serving{b, confs, c.now + 2*c.cfg.ElectionTimeout})
		return
	}
	c.out.Emit(consensus.Superseded{Name: b.snapshot.Name})
}
