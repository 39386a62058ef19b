package gossip

import (
	"cmp"
	"encoding"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/wire"
)

// Kinds of record, by the first byte.
const (
	recordDelta    = 1 // a delta
	recordState    = 2 // the whole state
	recordEvicted  = 3 // the id of a node that was evicted
	recordStable   = 4 // a frontier that was given to the state's Stable
	recordJoined   = 5 // the id of a node that was added
	recordOutdated = 6 // the fields of an Outdated; the node must never run again
	recordOwner    = 7 // Config.ID and Config.Group, only if Group is set
)

// Replay restores a record.
//
// A truncated journal may begin with changes whose predecessors are gone. A later record with the whole state replaces
// them. So an error in merging such a change matters only if no whole state follows. Then [Start] and [Core.Update]
// return it, and the node does nothing.
func (c *Core) Replay(record []byte) error {
	if len(record) == 0 {
		return errors.New("gossip: empty record")
	}
	if greeting.IsRecord(record) {
		return nil
	}
	c.growth.Add(len(record))
	if record[0] == recordOwner {
		c.owned = true
		return c.checkOwner(record[1:])
	}
	c.replayed = true
	switch record[0] {
	case recordEvicted:
		c.evict(coterie.NodeID(record[1:]))
		return nil
	case recordOutdated:
		return c.replayOutdated(record[1:])
	case recordJoined:
		c.join(coterie.NodeID(record[1:]))
		c.view = c.viewOf()
		return nil
	case recordState: // stands for all before it, which the journal may still have
		if n := len(c.records); n > 0 && c.records[n-1][0] == recordDelta {
			c.collected = c.records[n-1][1:] // see compact; the time of an ordinary delta does no harm
		}
		c.records, c.unmerged = c.records[:0], nil
		c.growth.Compacted(len(record))
		if err := c.reset(); err != nil {
			return err
		}
	}
	c.records = append(c.records, record)
	err := c.restore(record)
	if s, ok := c.cfg.State.(checker); ok && err != nil && record[0] == recordDelta && c.records[0][0] != recordState {
		if c.unmerged == nil {
			c.unmerged = fmt.Errorf("gossip: the journal has a change that cannot be merged: %w", err)
		}
		return s.CheckBinary(record[1:])
	}
	return err
}

// journalError returns the reason why the node cannot run on the replayed journal, or nil. It reads only fields that Replay writes.
func (c *Core) journalError() error {
	// The name may follow the data, so no single record shows that it is missing.
	if c.group.Strict() && c.replayed && !c.owned {
		return fmt.Errorf("gossip: %w", groupname.ErrUnnamedJournal)
	}
	return c.unmerged
}

// saveOwner returns the number of records that it has saved.
func (c *Core) saveOwner() int {
	if c.cfg.Group == "" {
		return 0
	}
	c.Save(wire.AppendString(wire.AppendString([]byte{recordOwner}, c.cfg.ID), c.cfg.Group))
	return 1
}

// checkOwner rejects the journal of another node or group. A dynamic node would otherwise spread its data.
// A node without a name takes any journal, so that an operator can roll back the deploy that named the group.
func (c *Core) checkOwner(record []byte) error {
	r := wire.NewReader(record)
	id, group := coterie.NodeID(r.String()), r.String()
	if err := r.Done(); err != nil {
		return err
	}
	if c.cfg.Group != "" && (id != c.cfg.ID || group != c.cfg.Group) {
		return fmt.Errorf("gossip: the journal belongs to node %q of group %q, not to node %q of group %q; use this node's directory, or an empty one",
			id, group, c.cfg.ID, c.cfg.Group)
	}
	return nil
}

// restore applies a record that is part of the state.
func (c *Core) restore(record []byte) error {
	switch record[0] {
	case recordDelta, recordState:
		return c.cfg.State.MergeBinary(record[1:])
	case recordStable:
		var frontier clock.Vector
		if err := frontier.UnmarshalBinary(record[1:]); err != nil {
			return err
		}
		c.frontier.Merge(frontier)
		c.stability.Resume(frontier)
		c.cfg.State.Stable(frontier, clock.Vector{})
		return nil
	}
	r := wire.NewReader(record)
	_, newer := r.Format(recordOwner, "gossip record")
	return cmp.Or(newer, fmt.Errorf("gossip: unknown record kind %d", record[0]))
}

// reset restores the state from before the first record, if the type supports it.
func (c *Core) reset() error {
	s, ok := c.cfg.State.(encoding.BinaryUnmarshaler)
	if !ok {
		return nil
	}
	if err := s.UnmarshalBinary(c.initial); err != nil {
		return err
	}
	if view, _ := inspect(c.cfg.State); view.MergeTime != nil && c.collected != nil {
		return view.MergeTime(c.collected)
	}
	return nil
}

// takeBack restores the state from before the application's latest change, which was not replicated.
func (c *Core) takeBack() error {
	if s, ok := c.cfg.State.(interface{ Rewind(func() error) error }); ok {
		return s.Rewind(c.reload)
	}
	return c.reload()
}

// reload builds the state from its records.
func (c *Core) reload() error {
	if err := c.reset(); err != nil {
		return err
	}
	for _, record := range c.records {
		if err := c.restore(record); err != nil {
			return err
		}
	}
	return nil
}

// save appends a record. When the journal has grown enough, it compacts the journal.
func (c *Core) save(kind byte, b []byte) {
	record := append([]byte{kind}, b...)
	c.Save(record)
	if kind == recordDelta || kind == recordStable {
		c.records = append(c.records, record)
	}
	if c.stopped != nil || c.journalError() != nil { // a compaction would hide the reason that stops the node
		return
	}
	spacing := compaction.Spacing{Bytes: int64(c.cfg.CompactBytes)}
	doublings := func() int { return bits.Len64(uint64(c.growth.Bytes / spacing.Bytes)) }
	before := doublings()
	c.growth.Add(len(record))
	// Short deltas can remove most of a large state, and only its encoding shows that. The node measures the state after
	// CompactBytes, and whenever the changes have doubled. Equal steps would cost the square of its size.
	if doublings() > before && !c.growth.Due(spacing) {
		if whole, err := c.cfg.State.AppendBinary(nil); err == nil {
			c.growth.State = min(c.growth.State, int64(len(whole)))
		}
	}
	if c.growth.Due(spacing) {
		c.compact()
	}
}

// compact saves the whole state, the waiting deltas, the frontier and the members. Then the journal may truncate the
// older records.
//
// The collected deletion of a crdt.LWWMap precedes the state, as a delta. So a replay restores its time, and no tombstone.
func (c *Core) compact() {
	whole, err := appendEntries([]byte{recordState}, c.cfg.State)
	if err != nil { // an element cannot be encoded: the earlier records stay
		return
	}
	others := 0
	c.collected = collectedOf(c.cfg.State)
	if c.collected != nil {
		c.Save(append([]byte{recordDelta}, c.collected...))
		others++
	}
	c.records = [][]byte{whole}
	if s, ok := c.cfg.State.(interface{ Waiting() [][]byte }); ok {
		for _, delta := range s.Waiting() {
			c.records = append(c.records, append([]byte{recordDelta}, delta...))
		}
	}
	c.records = append(c.records, c.stableRecord())
	for _, record := range c.records {
		c.Save(record)
	}
	others += c.saveOwner()
	for _, id := range c.stability.Evictions() {
		c.Save(append([]byte{recordEvicted}, id...))
		others++
	}
	for i := range c.peers {
		if id := c.peers[i].id; !c.cfg.Dynamic && !slices.Contains(c.cfg.Peers, id) {
			c.Save(append([]byte{recordJoined}, id...))
			others++
		}
	}
	c.Keep(len(c.records) + others)
	c.growth.Compacted(len(whole))
}

// noJournal is the journal of a dynamic node without a disk.
type noJournal struct{}

func (noJournal) Replay(func([]byte) error) error { return nil }
func (noJournal) Append(...[]byte) error          { return nil }
func (noJournal) Keep(int) error                  { return nil }
func (noJournal) Close() error                    { return nil }

func (c *Core) stableRecord() []byte {
	b, _ := c.frontier.AppendBinary([]byte{recordStable}) // never fails
	return b
}
