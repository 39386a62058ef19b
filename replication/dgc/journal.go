package dgc

import (
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// A record is the format byte and an operation. The body of a message is an operation too.
const format = 1

const (
	opTable byte = iota + 1 // data is the whole table; it replaces all earlier records
	opCreate
	opSend
	opDrop
	opLink
	opUnlink
	opFollow
	opForget
	opSweep
	opReceive // data is a message from peer

	msgCopy    // a new reference
	msgRelease // a decrement
	msgAsk     // asks for more weight
	msgGrant   // grants fullWeight
	msgClear   // the object is unreachable: remove its links

	msgHold  // the sender has got a reference from peer
	msgDrop  // the sender has no reference any more
	msgUnpin // the owner has got the msgHold for one copy
)

// compactBytes is the least number of bytes of records between two records of the table.
const compactBytes = 16 << 10

type operation struct {
	kind       byte
	peer       coterie.NodeID
	id, target ID
	count      count
	data       []byte
}

func (id ID) append(b []byte) []byte {
	return wire.AppendUvarint(wire.AppendString(b, id.Owner), id.Number)
}
func readID(r *wire.Reader) ID { return ID{coterie.NodeID(r.String()), r.Uvarint()} }

func appendIDs(b []byte, ids map[ID]bool) []byte {
	b = wire.AppendUvarint(b, uint64(len(ids)))
	for _, id := range sortedIDs(ids) {
		b = id.append(b)
	}
	return b
}

func readIDs(r *wire.Reader) (ids []ID) {
	for range r.Count(2) {
		ids = append(ids, readID(r))
	}
	return ids
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = wire.AppendUvarint(b, n)
	}
	return b
}

func (c count) append(b []byte) []byte { return appendNumbers(b, c.weight, c.generation, c.copies) }
func readCount(r *wire.Reader) count   { return count{r.Uvarint(), r.Uvarint(), r.Uvarint()} }

func (op operation) append(b []byte) []byte {
	b = op.id.append(wire.AppendString(append(b, op.kind), op.peer))
	return wire.AppendBytes(op.count.append(op.target.append(b)), op.data)
}

func readOperation(r *wire.Reader) operation {
	return operation{r.Byte(), coterie.NodeID(r.String()), readID(r), readID(r), readCount(r), r.Bytes()}
}

// do executes an operation and saves it.
func (c *Core) do(op operation) error {
	if err := c.apply(op); err != nil {
		return fmt.Errorf("dgc: %w", err)
	}
	if !c.based {
		c.saveTable()
		return nil
	}
	record := op.append([]byte{format})
	c.growth.Add(len(record))
	c.out.Save(record)
	return nil
}

// Replay restores one record.
func (c *Core) Replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(format, "dgc record"); err != nil {
		return err
	}
	op := readOperation(&r)
	if op.kind < opTable || op.kind > opReceive {
		r.Fail("kind %d", op.kind)
	}
	err := r.Done()
	if err == nil && op.kind == opTable {
		err = c.loadTable(op)
	} else if err == nil && c.based { // a journal may keep records from before its oldest table
		err = c.apply(op)
		c.out.Take()
		c.growth.Add(len(record))
	}
	if err != nil {
		return fmt.Errorf("dgc: record: %w", err)
	}
	return nil
}

func (t *table) queuedBytes() int { return t.links.Bytes() + t.waitingBytes }

// tableDue counts the queued messages at their current size, because short acknowledgements remove long notes.
func (c *Core) tableDue() bool {
	growth := c.growth
	growth.State += int64(c.queuedBytes())
	return growth.Due(compaction.Spacing{Bytes: compactBytes})
}

func (c *Core) saveTable() {
	b := appendNumbers(c.links.Append(nil), c.scope, c.created)
	timestamped := c.cfg.Method == Timestamped // the scope covers the method, so no other method reads these fields
	if timestamped {
		b = appendNumbers(b, c.clock)
	}
	b = appendNumbers(b, uint64(len(c.references)))
	for _, id := range sortedIDs(c.references) {
		r := c.references[id]
		b = appendNumbers(r.append(id.append(b)), r.roots, uint64(len(r.waiting)))
		for _, op := range r.waiting {
			b = op.append(b)
		}
		if timestamped {
			b = appendNumbers(b, r.pins)
		}
	}
	for _, id := range sortedIDs(c.objects) {
		o := c.objects[id]
		b = appendNumbers(appendIDs(id.append(b), o.links), uint64(len(o.ledger)))
		for _, generation := range slices.Sorted(maps.Keys(o.ledger)) {
			b = appendNumbers(b, generation, o.ledger[generation])
		}
		if timestamped {
			b = o.holders.append(b)
		}
	}
	c.out.Save(operation{kind: opTable, peer: c.cfg.ID, data: b}.append([]byte{format}))
	c.out.Keep(1)
	c.based = true
	c.growth.Compacted(len(b) - c.queuedBytes())
}

func (c *Core) loadTable(op operation) error {
	t, in := c.newTable(), wire.NewReader(op.data)
	if t.links.Load(&in); in.Uvarint() != c.scope || op.peer != c.cfg.ID {
		in.Fail("the journal of %q was written with another Config.ID, Config.Group or Config.Method", op.peer)
	}
	t.created = in.Uvarint()
	timestamped := c.cfg.Method == Timestamped
	if timestamped {
		t.clock = in.Uvarint()
	}
	for range in.Count(7) {
		id, r := readID(&in), &reference{count: readCount(&in), roots: in.Uvarint()}
		for range in.Count(10) {
			send := readOperation(&in)
			r.waiting = append(r.waiting, send)
			t.waitingBytes += len(send.data) + link.Overhead
		}
		if timestamped {
			r.pins = in.Uvarint()
			t.waitingBytes += int(r.pins) * link.Overhead
		}
		t.references[id] = r
	}
	for in.Len() > 0 {
		o := &object{ledger: ledger{}, links: map[ID]bool{}}
		t.objects[readID(&in)] = o
		for _, target := range readIDs(&in) {
			if t.references[target] == nil {
				return fmt.Errorf("%w: link to %v without a reference", wire.ErrMalformed, target)
			}
			o.links[target] = true
			t.references[target].links++
		}
		for range in.Count(2) {
			o.ledger.add(in.Uvarint(), in.Uvarint())
		}
		if timestamped {
			o.holders = readHolders(&in)
		}
	}
	if in.Err() == nil {
		c.table, c.based = t, true
		c.growth.Compacted(len(op.data) - c.queuedBytes())
	}
	return in.Err()
}
