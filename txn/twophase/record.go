package twophase

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// recordKind is the kind of a record of the journal.
type recordKind byte

const (
	recordCheckpoint recordKind = iota + 1 // all open transactions: replaces the earlier records
	recordCommit                           // coordinator: committed, to be told to the members
	recordEnd                              // coordinator: all of them know
	recordPrepared                         // participant: voted yes
	recordRejected                         // participant: will never vote yes
	recordFinished                         // participant: committed or aborted
)

// openTxn is a transaction in a record: its ID and the nodes that take part.
type openTxn struct {
	id      txn.ID
	members []coterie.NodeID
	time    uint64 // the proposed time of a participant, or the commit time of a coordinator; 0 for none
}

func (o openTxn) timed() bool { return o.time != 0 }

// record is any record; the kind determines which fields are used.
type record struct {
	kind recordKind
	openTxn

	// Of a checkpoint.
	node      coterie.NodeID // whose journal this is
	epoch     uint64
	committed []openTxn // as coordinator
	prepared  []openTxn // as participant
	rejected  []txn.ID
}

func (rec *record) encode() []byte {
	b := append(make([]byte, 0, usualBytes), format, byte(rec.kind))
	switch rec.kind {
	case recordCheckpoint:
		b = wire.AppendString(b, rec.node)
		b = wire.AppendUvarint(b, rec.epoch)
		b = appendOpen(b, rec.committed)
		b = appendOpen(b, rec.prepared)
		b = wire.AppendUvarint(b, uint64(len(rec.rejected)))
		for _, id := range rec.rejected {
			b = wire.AppendString(b, id)
		}
	case recordCommit, recordPrepared:
		b = wire.AppendString(b, rec.id)
		b = appendNodes(b, rec.members)
	case recordEnd, recordRejected, recordFinished:
		b = wire.AppendString(b, rec.id)
	}
	if rec.timed() || slices.ContainsFunc(rec.committed, openTxn.timed) || slices.ContainsFunc(rec.prepared, openTxn.timed) {
		b[0] = formatTimed
		b = wire.AppendUvarint(b, rec.time)
		b = appendTimes(b, rec.committed)
		b = appendTimes(b, rec.prepared)
	}
	return exactCopy(b)
}

func decodeRecord(p []byte) (rec record, err error) {
	r := wire.NewReader(p)
	timed, err := readFormat(&r, "twophase record")
	if err != nil {
		return rec, err
	}
	rec.kind = recordKind(r.Byte())
	switch rec.kind {
	case recordCheckpoint:
		rec.node = coterie.NodeID(r.String())
		rec.epoch = r.Uvarint()
		rec.committed = readOpen(&r)
		rec.prepared = readOpen(&r)
		rec.rejected = make([]txn.ID, r.Count(1))
		for i := range rec.rejected {
			rec.rejected[i] = readID(&r)
		}
	case recordCommit, recordPrepared:
		rec.id = readID(&r)
		rec.members = readNodes(&r)
	case recordEnd, recordRejected, recordFinished:
		rec.id = readID(&r)
	default:
		r.Fail("record kind %d", byte(rec.kind))
	}
	if timed {
		rec.time = r.Uvarint()
		readTimes(&r, rec.committed)
		readTimes(&r, rec.prepared)
	}
	return rec, r.Done()
}

func appendOpen(b []byte, list []openTxn) []byte {
	b = wire.AppendUvarint(b, uint64(len(list)))
	for _, o := range list {
		b = wire.AppendString(b, o.id)
		b = appendNodes(b, o.members)
	}
	return b
}

func readOpen(r *wire.Reader) []openTxn {
	list := make([]openTxn, r.Count(2))
	for i := range list {
		list[i] = openTxn{id: readID(r), members: readNodes(r)}
	}
	return list
}

func appendTimes(b []byte, list []openTxn) []byte {
	for _, o := range list {
		b = wire.AppendUvarint(b, o.time)
	}
	return b
}

func readTimes(r *wire.Reader, list []openTxn) {
	for i := range list {
		list[i].time = r.Uvarint()
	}
}

// Replay restores one record. It rejects the journal of another node.
func (c *Core) Replay(p []byte) error {
	if greeting.IsRecord(p) {
		return nil
	}
	rec, err := decodeRecord(p)
	if err != nil {
		return fmt.Errorf("twophase: record: %w", err)
	}
	if rec.kind == recordCheckpoint {
		return c.replayCheckpoint(&rec)
	}
	node, _, _ := parseID(rec.id)
	if own := rec.kind == recordCommit || rec.kind == recordEnd; own && node != c.cfg.ID {
		return fmt.Errorf("twophase: the journal has a coordinator record for %s, which %q did not coordinate", rec.id, c.cfg.ID)
	}
	if c.epoch == 0 {
		return nil // a journal may begin earlier than Keep asked for: the checkpoint follows
	}
	switch rec.kind {
	case recordCommit:
		c.restoreCommitted(rec.openTxn)
	case recordEnd:
		c.coord.Delete(rec.id)
	case recordPrepared:
		c.part.Put(rec.id, &part{id: rec.id, coordinator: node, members: rec.members, time: rec.time, phase: Prepared, logged: true})
	case recordRejected:
		c.part.Put(rec.id, &part{id: rec.id, coordinator: node, phase: Refused, logged: true})
	case recordFinished:
		c.part.Delete(rec.id)
	default: // a checkpoint is replayed above
	}
	c.records++
	return nil
}

func (c *Core) replayCheckpoint(rec *record) error {
	if rec.node != c.cfg.ID {
		return fmt.Errorf("twophase: the journal belongs to %q, not to %q", rec.node, c.cfg.ID)
	}
	if rec.epoch < max(c.epoch, 1) {
		return fmt.Errorf("twophase: the journal's epoch goes backwards, from %d to %d", c.epoch, rec.epoch)
	}
	c.epoch, c.records = rec.epoch, 0
	c.coord, c.part = txnid.Map[*coord]{}, txnid.Map[*part]{}
	for _, o := range rec.committed {
		c.restoreCommitted(o)
	}
	for _, o := range rec.prepared {
		node, _, _ := parseID(o.id)
		c.part.Put(o.id, &part{id: o.id, coordinator: node, members: o.members, time: o.time, phase: Prepared, logged: true})
	}
	for _, id := range rec.rejected {
		node, _, _ := parseID(id)
		c.part.Put(id, &part{id: id, coordinator: node, phase: Refused, logged: true})
	}
	return nil
}

func (c *Core) restoreCommitted(o openTxn) {
	t := &coord{id: o.id, phase: Committing, time: o.time, left: len(o.members)}
	for _, n := range o.members {
		t.members = append(t.members, member{node: n, said: saidYes})
	}
	c.coord.Put(o.id, t)
}

// checkpoint returns the record that stands for everything that is open.
func (c *Core) checkpoint() *record {
	rec := &record{kind: recordCheckpoint, node: c.cfg.ID, epoch: c.epoch}
	for t := range c.coord.Values() {
		if t.phase == Committing {
			rec.committed = append(rec.committed, openTxn{t.id, t.waiting(saidYes), t.time})
		}
	}
	for p := range c.part.Values() {
		if !p.logged {
			continue
		}
		if p.phase == Refused {
			rec.rejected = append(rec.rejected, p.id)
		} else {
			rec.prepared = append(rec.prepared, openTxn{p.id, p.members, p.time})
		}
	}
	byID := func(a, b openTxn) int { return cmp.Compare(a.id, b.id) }
	slices.SortFunc(rec.committed, byID)
	slices.SortFunc(rec.prepared, byID)
	slices.Sort(rec.rejected)
	return rec
}
