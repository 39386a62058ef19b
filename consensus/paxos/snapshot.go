package paxos

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/snap"
)

// receiving is a snapshot that is coming in.
type receiving struct {
	base    base
	confs   []savedConf
	group   greeting.ID // of the cluster whose state it is
	window  snap.Window // of the pieces that are asked for
	intake  snap.Intake
	next    uint64 // offset of the next piece that the intake takes
	writing uint64 // id of the WriteChunk in progress, else 0
}

// fetchBytes is how many bytes of a snapshot may be in flight, or wait to be written.
const fetchBytes = 8 << 20

// serving is a former snapshot from which another node has asked for a chunk recently.
type serving struct {
	base  base
	confs []savedConf
	until instant
}

// chunkAsk is a chunk that is being read for another node.
type chunkAsk struct {
	id     uint64
	to     coterie.NodeID
	of     serving
	offset int64
}

// maxChunkAsks is how many chunks are read at a time. A node that asks for more must ask again.
const maxChunkAsks = 64

// serve reads a piece of the snapshot that is on its way to the other node, or of the newest.
func (c *Core) serve(to coterie.NodeID, slot uint64, offset int64) {
	of := serving{base: c.base, confs: c.savedConfs(c.base.slot)}
	for i := range c.served {
		if c.served[i].base.slot == slot {
			c.served[i].until = c.now + 2*c.cfg.ElectionTimeout
			of = c.served[i]
			slices.SortStableFunc(c.served, func(a, b serving) int { return int(a.until - b.until) })
			break
		}
	}
	if of.base.slot != slot || offset >= of.base.snapshot.Size {
		offset = 0
	}
	if of.base.slot == c.base.slot {
		c.baseUntil = c.now + 2*c.cfg.ElectionTimeout
	}
	limit := min(int64(c.cfg.SnapshotChunkBytes), of.base.snapshot.Size-offset)
	if of.base.snapshot.Name == "" || limit <= 0 || len(c.chunks) >= maxChunkAsks {
		return
	}
	if slices.ContainsFunc(c.chunks, func(a chunkAsk) bool { return a.to == to && a.of.base.slot == of.base.slot && a.offset == offset }) {
		return // it asked twice
	}
	c.nextID++
	c.chunks = append(c.chunks, chunkAsk{c.nextID, to, of, offset})
	c.metrics.ChunksSent++
	c.out.Emit(consensus.ReadChunk{ID: c.nextID, Name: of.base.snapshot.Name, Offset: offset, Limit: int(limit)})
}

// ChunkRead sends a piece that was asked for.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.enter(now)
	i := slices.IndexFunc(c.chunks, func(a chunkAsk) bool { return a.id == id })
	if i < 0 {
		return
	}
	a := c.chunks[i]
	c.chunks = slices.Delete(c.chunks, i, i+1)
	if err != nil || len(data) == 0 {
		c.metrics.ChunkErrors++
		c.unreadable(a.of.base.snapshot.Name)
		return
	}
	m := message{
		kind: kindSnapshot, group: c.folder.Group, ballot: c.promised, chosen: a.of.base.slot, confs: a.of.confs, snap: a.of.base.snapshot,
		offset: uint64(a.offset), body: data,
	}
	c.out.Send(a.to, m.encode(make([]byte, 0, len(data)+512)))
}

// unreadable notes that the file of a snapshot is damaged or gone. The other node asks again, and gets the newest snapshot.
func (c *Core) unreadable(name string) {
	if name == c.base.snapshot.Name {
		c.base.damaged = true // the driver writes a replacement
	}
	if i := slices.IndexFunc(c.served, func(s serving) bool { return s.base.snapshot.Name == name }); i >= 0 {
		c.served = slices.Delete(c.served, i, i+1)
		c.out.Emit(consensus.Superseded{Name: name})
	}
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
		if r.writing != 0 {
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
		name := fmt.Sprintf("received-%016x-%x-%x", m.chosen, c.cfg.Seed, c.nextID) // its first piece takes the next id
		// The window waits at most eight times as long. If it waited longer, another node would be asked, which may have another
		// snapshot.
		patience := c.cfg.ElectionTimeout / 8
		*r = receiving{
			base:  base{slot: m.chosen, snapshot: consensus.Snapshot{Name: name, Size: m.snap.Size, Checksum: m.snap.Checksum}, known: true},
			confs: slices.Clone(m.confs), group: m.group,
			window: snap.NewWindow(c.now, m.snap.Size, len(m.body), fetchBytes, patience),
		}
	}
	c.behind.heard, c.behind.left = c.now, 0
	switch {
	case r.intake.Add(int64(m.offset), m.body, fetchBytes):
		r.next = m.offset + uint64(len(m.body))
		c.writePiece()
	case m.offset >= r.next: // a piece before it is missing
		r.window.Arrived(c.now, r.intake.Written())
		c.fetch()
	}
}

// fetch asks for the next pieces of the snapshot that is coming in.
func (c *Core) fetch() {
	r := &c.recv
	if r.intake.Written() > 0 { // else the first piece is being written
		for {
			offset, _, ok := r.window.Next(c.now)
			if !ok {
				break
			}
			c.metrics.Learns++
			c.send(c.behind.from, &message{
				kind: kindLearn, ballot: c.promised, first: c.chosen + 1, start: r.base.slot, offset: uint64(offset),
			})
		}
	}
	c.behind.due = c.now + c.cfg.ElectionTimeout
	if at, ok := r.window.Due(); ok {
		c.behind.due = at
	}
}

// writePiece has the next piece written, if none is being written.
func (c *Core) writePiece() {
	r := &c.recv
	if offset, data, ok := r.intake.Next(); ok {
		c.nextID++
		r.writing = c.nextID
		c.out.Emit(consensus.WriteChunk{ID: r.writing, Snapshot: r.base.snapshot, Offset: offset, Data: data})
	}
}

// ChunkWritten goes on with the snapshot that is coming in, or installs it.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.enter(now)
	defer c.checkInvariants()
	r := &c.recv
	if id == 0 || r.writing != id {
		return
	}
	r.writing = 0
	r.intake.Wrote(err)
	c.behind.heard = c.now // the time that writing took was not from's
	if err != nil {
		c.metrics.ChunkErrors++
		*r = receiving{}
		c.behind.due = c.now + c.cfg.ElectionTimeout // a disk that is full is not filled without end at the network's speed
		return
	}
	if r.intake.Written() == r.base.snapshot.Size {
		c.install()
		return
	}
	r.window.Arrived(c.now, r.intake.Written())
	c.writePiece()
	c.fetch()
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
	asked := slices.ContainsFunc(c.chunks, func(a chunkAsk) bool { return a.of.base.slot == b.slot }) || c.now < askedUntil
	if asked && !b.damaged {
		c.served = append(c.served, serving{b, confs, c.now + 2*c.cfg.ElectionTimeout})
		return
	}
	c.out.Emit(consensus.Superseded{Name: b.snapshot.Name})
}
