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

// receiving is the snapshot that this node fetches. It is empty except for begun while the node fetches none.
type receiving struct {
	snap.Receiver
	base  base
	confs []savedConf
	group greeting.ID // the cluster whose state the snapshot holds
	piece int         // the length of the first piece
	begun uint64      // the transfers of this incarnation so far; each has its own ID and file name
}

// begin starts to receive the snapshot of a first piece.
func (r *receiving) begin(m *message, seed uint64) {
	id := r.begun + 1
	name := fmt.Sprintf("received-%016x-%x-%x", m.chosen, seed, id)
	*r = receiving{
		Receiver: snap.Receiver{ID: id, Size: m.snap.Size, Most: fetchBytes},
		base:     base{slot: m.chosen, snapshot: consensus.Snapshot{Name: name, Size: m.snap.Size, Checksum: m.snap.Checksum}, known: true},
		confs:    slices.Clone(m.confs), group: m.group, begun: id, piece: len(m.body),
	}
}

// wants reports whether a piece belongs to this transfer. If the sender has shortened its pieces, the transfer begins again,
// because each question would leave a gap.
func (r *receiving) wants(m *message) bool {
	if len(m.body) < r.piece && int64(m.offset)+int64(len(m.body)) < m.snap.Size {
		return false
	}
	return r.base.slot == m.chosen && r.base.snapshot.Checksum == m.snap.Checksum && r.base.snapshot.Size == m.snap.Size
}

// end finishes or abandons the transfer.
func (r *receiving) end() { *r = receiving{begun: r.begun} }

// fetchBytes is how many bytes of a snapshot may be in flight, or wait to be written.
const fetchBytes = 8 << 20

// handleSnapshot takes a piece of a snapshot.
func (c *Core) handleSnapshot(from coterie.NodeID, m *message) {
	if len(m.body) == 0 {
		c.handleAddress(from, m)
		return
	}
	if m.chosen <= c.chosen || c.lead != nil {
		return // the snapshot brings nothing new; a leader that lacks slots must step down first
	}
	c.lag(from, m.chosen)
	if from != c.behind.from {
		return // another node's snapshot would only replace the incoming snapshot
	}
	r := &c.recv
	if !r.wants(m) {
		if r.Writing() {
			return // a piece of another snapshot is being written
		}
		if m.offset != 0 {
			// It is the middle of a snapshot that was given up. Or the node that is asked now wrote the same state in other
			// bytes, and the snapshot begun has no rest.
			if m.chosen == r.base.slot {
				r.end()
				c.behind.due = min(c.behind.due, c.now+c.cfg.HeartbeatInterval/4)
			}
			return
		}
		r.begin(m, c.cfg.Seed)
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
	if c.spool.Owns(id) {
		c.spool.ChunkWritten(id, err)
		return
	}
	r := &c.recv
	if r.ID != id || !r.Writing() {
		return
	}
	c.behind.heard = c.now // the sender is not to blame for the time that the write took
	switch whole := r.Wrote(c.now, err); {
	case err != nil:
		c.metrics.ChunkErrors++
		r.end()
		c.behind.due = c.now + c.cfg.ElectionTimeout // without a pause, a full disk would be refilled at the network's speed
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
	c.recv.end()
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
	for i := max(c.delivery.emitted, c.log.start); i < min(c.log.last(), r.base.slot); i++ {
		// No node will report the outcome of a proposal that the snapshot hides.
		if _, e := c.log.at(i + 1); e.ID != 0 {
			c.reject(e.ID, coterie.ErrUnknownOutcome)
		}
	}
	old := c.base
	oldConfs := c.savedConfs(old.slot)
	c.log.compact(r.base.slot)
	c.spool.Clear()
	c.spool.state.Note(r.base.snapshot)
	if c.bid != nil {
		c.becomeFollower("") // the snapshot may hide a renewal
	}
	c.base, c.confs = r.base, confs
	c.chosen = r.base.slot
	c.delivery.skipTo(r.base.slot, &c.log)
	if !c.folder.memory.Settled {
		c.peers.Greet() // the snapshot may hide that a node of release 2, which names no proof, was removed and added again
	}
	if c.summons.group != 0 && r.group == c.summons.group {
		c.rename(r.group)
	}
	c.saveBase()
	c.metrics.Installs++
	c.out.Emit(consensus.Installed{Index: r.base.slot, Snapshot: r.base.snapshot})
	c.server.retire(c.now, &c.out, old, oldConfs)
	c.book.source = c.behind.from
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
	if index < c.base.slot || index == c.base.slot && !c.base.damaged || index > c.delivery.applied {
		c.out.Emit(replica.Refused{Name: snapshot.Name})
		c.out.Emit(consensus.Superseded{Name: snapshot.Name})
		return
	}
	old := c.base
	oldConfs := c.savedConfs(old.slot)
	c.base = base{slot: index, snapshot: snapshot, known: true}
	for len(c.confs) > 1 && c.confs[1].from <= index+1 {
		c.confs = c.confs[1:]
	}
	c.spool.state.Note(snapshot)
	if r := c.recovery; r != nil && r.stage == capturing && index == c.chosen {
		c.beginAgain()
	} else {
		c.cutLogThrough(c.tail(index, old.slot))
		c.saveBase()
	}
	c.metrics.Compactions++
	c.server.retire(c.now, &c.out, old, oldConfs)
}

// tail returns the slot after which the log is kept, for a snapshot that ends with index. The new snapshot replaces a
// snapshot that ends with the slot fetched. Another node may be about to ask for the slots after fetched.
func (c *Core) tail(index, fetched uint64) uint64 {
	after, bytes := index-min(index, uint64(max(c.cfg.TrailingEntries, 0))), c.cfg.TrailingBytes
	if c.server.servesBase(c.now) && !c.cfg.driven { // a Node has the spool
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
