package epaxos

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/compaction"
)

// A replica cannot simply delete executed instances: a later validation must know whether they are rivals. So it first
// executes a barrier, a batch that conflicts with every batch. The barrier's initial dependencies become the floor, and only
// instances in the floor are deleted.
//
// Validation of an unexecuted instance then needs no deleted instance:
//   - If its initial dependencies include the barrier, they cover the floor, by Closure. So the floor holds no rival.
//   - Otherwise the barrier itself is a committed rival. The barrier is above the floor, so the replica still has it.
//
// The barrier also makes snapshots comparable. A replica that lacks a part of the floor has executed only batches before the
// barrier. The snapshot contains them all.

// base describes a snapshot. A replica has the commit of each instance that is in executed and not in floor.
type base struct {
	executed vector
	floor    vector
}

// incoming is a snapshot of another replica. It is installed when its file and its commits above the floor have arrived.
type incoming struct {
	base
	file   consensus.Snapshot // without a name until it is durable
	giveUp part.Instant       // ends the wait for the commits
}

func (c *Core) snapshotDue() bool {
	since := c.sinceSnapshot
	if c.now-c.transfer.Served < c.cfg.Timeout {
		since /= 4 // a new snapshot would make the receiver of the current one begin again
	}
	spacing := compaction.Spacing{Bytes: c.cfg.SnapshotBytes}
	return c.capturing == nil && (c.damaged || since >= spacing.After(c.transfer.Current.Size))
}

func (c *Core) needsBarrier() bool {
	return c.snapshotDue() && !slices.ContainsFunc(c.own.flights, func(in *instance) bool { return in.batch.barrier })
}

func (c *Core) capture(b base) {
	c.capturing, c.sinceSnapshot, c.damaged = &b, 0, false
	c.out.Emit(consensus.SnapshotDue{})
}

// Compact answers consensus.SnapshotDue: the durable file, which is not empty, holds the state at that event. After an error
// the Core keeps its instances, and asks again later.
func (c *Core) Compact(now time.Time, file consensus.Snapshot, err error) {
	c.advance(now)
	captured := c.capturing
	c.capturing = nil
	switch {
	case err != nil:
	case captured == nil || !captured.executed.covers(c.base.executed):
		c.transfer.Discard(file)
	default:
		c.metrics.Snapshots++
		c.truncate(c.base.floor) // the instances since the previous floor stay in memory, for replicas that lag a little
		c.base = *captured
		c.checkpoint(file)
	}
}

func (c *Core) truncate(floor vector) {
	for owner, number := range floor {
		c.rows[owner] = slices.Clone(c.rows[owner].after(number))
	}
}

// checkpoint saves all durable state again, and releases the older records.
func (c *Core) checkpoint(file consensus.Snapshot) {
	c.transfer.Replace(file)
	m := message{kind: kindSnapshot, base: c.base, file: file}
	c.out.Save(m.encode())
	c.out.Keep(1)
	c.roster.Save()
	for owner, number := range c.base.floor {
		for _, in := range c.rows[owner].after(number) {
			in.batchSaved = false
			c.save(in)
		}
	}
}

// resetTo continues the execution from a snapshot.
func (c *Core) resetTo(b base) {
	c.base, c.executed, c.fence, c.sinceSnapshot = b, slices.Clone(b.executed), slices.Clone(b.floor), 0
	c.truncate(b.floor)
	c.closures = make([]closure, len(c.rows))
	for owner := range c.closures {
		c.closures[owner] = closure{needed: slices.Clone(b.executed), visited: slices.Clone(b.executed)}
	}
}

func (c *Core) handleSnapshot(from int, m *message) {
	if c.incoming != nil || c.executed.covers(m.base.floor) {
		return
	}
	c.incoming = &incoming{base: m.base}
	c.transfer.Begin(c.now, from, m.file)
	c.fetchAt = c.now
	c.fetch(from)
}

// ChunkRead answers consensus.ReadChunk. After an error a new snapshot is due.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.advance(now)
	c.transfer.ChunkRead(id, data, err)
	if err != nil && c.capturing == nil && c.now >= c.repairAt { // a disk that damages each file is not written without pause
		c.damaged, c.repairAt = true, c.now+c.cfg.Timeout
	}
}

// TooLarge says that the transport has rejected a message of so many bytes. It reports whether the chunks for that replica
// are shorter from now on. It is meant for host.Config.TooLarge.
func (c *Core) TooLarge(_ time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	return c.transfer.TooLarge(to, bytes)
}

// ChunkWritten answers consensus.WriteChunk.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.advance(now)
	if file, whole := c.transfer.ChunkWritten(c.now, id, err); whole {
		c.incoming.file, c.incoming.giveUp = file, c.now+2*c.cfg.Timeout
	}
}

func (c *Core) installIncoming() {
	switch in := c.incoming; {
	case in == nil:
	case c.executed.covers(in.floor), !c.transfer.Active() && c.now >= in.giveUp:
		c.transfer.Abort()
		c.transfer.Discard(in.file)
		c.incoming = nil
	case !c.transfer.Active() && c.commitPrefix().covers(in.executed):
		c.incoming = nil
		c.metrics.Installs++
		c.resetTo(in.base)
		c.out.Emit(consensus.Installed{Snapshot: in.file})
		c.checkpoint(in.file)
		for len(c.own.flights) > 0 && c.executed.has(c.own.flights[0].id) {
			c.own.endFlight(c.retryOrReject)
		}
	}
}

var errOvertaken = fmt.Errorf("epaxos: %w: this replica has caught up by a snapshot; a Session would have the result",
	coterie.ErrUnknownOutcome)

// retryOrReject handles an own command that an installed snapshot may contain.
func (c *Core) retryOrReject(command Command) (retry bool) {
	if command.Read || command.once {
		return true
	}
	c.out.Emit(consensus.Rejected{ID: command.ID, Err: errOvertaken})
	return false
}
