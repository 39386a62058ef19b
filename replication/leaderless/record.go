package leaderless

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// recordKind is the type of a record in the journal. Each record replaces the one before it about the same thing.
type recordKind byte

const (
	recordMeta      recordKind = iota + 1 // the node's identity and counters
	recordItem                            // a key
	recordDrop                            // a key is not held any more
	recordHint                            // a hint: a key is stored for a node
	recordHintEnded                       // a hint has ended; without a target, a placement: see stored.go
	recordWipe                            // the node was emptied
)

// meta is the state that a node keeps about itself. incarnation.go generates its counters.
type meta struct {
	node        coterie.NodeID
	start       uint64        // number of this start, from 1
	incarnation uint64        // times it was emptied
	epoch       uint64        // under which it writes keys that are new to it; a new one for each start
	ring        uint64        // hash of the placement
	ringEpoch   uint64        // the first epoch under that placement
	stale       bool          // others reject its current incarnation
	refill      bool          // it was emptied and has not everything back
	at          time.Duration // local time when it was saved
	rejected    []origin      // incarnations of other nodes that it rejects, by node
}

// link is one thing that is saved, in the order of its newest record.
type link struct {
	prev, next *link
	at         uint64 // number of its newest record; 0 if it has none
	of         any    // *item, *hint, *placements or *Core, for meta
}

// ledger knows the position of each thing's newest record in the journal. With it the journal is compacted a little at
// a time. While the journal is over twice as long as its live records, each record that is saved is followed by the two
// oldest live ones. No single moment pays for the whole compaction, however much is held.
type ledger struct {
	root  link // the root of the ring of links, oldest first
	last  uint64
	links int
	fresh int // records saved in this batch
}

func (l *ledger) init() { l.root.prev, l.root.next = &l.root, &l.root }

// saved notes that the thing's record is the newest one.
func (l *ledger) saved(k *link) {
	if k.at > 0 {
		l.unlink(k)
	}
	l.last++
	k.at = l.last
	k.prev, k.next = l.root.prev, &l.root
	k.prev.next, k.next.prev = k, k
	l.links++
}

// forget takes a thing out.
func (l *ledger) forget(k *link) {
	if k.at > 0 {
		l.unlink(k)
		k.at = 0
	}
}

func (l *ledger) unlink(k *link) {
	k.prev.next, k.next.prev = k.next, k.prev
	k.prev, k.next = nil, nil
	l.links--
}

// slack is how many records more than twice what counts a journal may have.
const slack = 1024

// oldest returns the thing to save again, or nil if the journal is short enough.
func (l *ledger) oldest() *link {
	if k := l.root.next; k != &l.root && l.last-k.at >= uint64(2*l.links+slack) {
		return k
	}
	return nil
}

// span is how many records must be kept.
func (l *ledger) span() uint64 {
	if k := l.root.next; k != &l.root {
		return l.last - k.at + 1
	}
	return 0
}

// save writes a thing's record.
func (c *Core) save(k *link) {
	c.out.Save(c.encodeLink(k))
	c.ledger.saved(k)
	c.ledger.fresh++
}

// note writes a record about something that is gone. The record stays as long as the records before it.
func (c *Core) note(record []byte) {
	c.out.Save(record)
	c.ledger.last++
	c.ledger.fresh++
}

// trim saves the oldest things again, two for each record of this batch, and truncates the journal up to there.
func (c *Core) trim() {
	if c.ledger.fresh == 0 {
		return
	}
	moved := false
	for ; c.ledger.fresh > 0; c.ledger.fresh-- {
		for range 2 {
			if k := c.ledger.oldest(); k != nil {
				c.out.Save(c.encodeLink(k))
				c.ledger.saved(k)
				moved = true
			}
		}
	}
	if moved {
		c.out.Keep(int(c.ledger.span()))
	}
}

func (c *Core) encodeLink(k *link) []byte {
	switch of := k.of.(type) {
	case *item:
		return encodeItem(of)
	case *hint:
		return encodeHint(recordHint, of)
	case *placements:
		return of.current.encode()
	}
	return encodeMeta(recordMeta, &c.meta)
}

func encodeMeta(k recordKind, m *meta) []byte {
	b := wire.AppendString([]byte{format, byte(k)}, m.node)
	for _, v := range []uint64{m.start, m.incarnation, m.epoch, m.ring, m.ringEpoch} {
		b = wire.AppendUvarint(b, v)
	}
	b = wire.AppendBool(wire.AppendBool(b, m.stale), m.refill)
	return appendOrigins(wire.AppendUvarint(b, uint64(m.at)), m.rejected)
}

// encodeItem returns a key's record, of which the set is the end: the item keeps it.
func encodeItem(it *item) []byte {
	b := append(make([]byte, 0, 32+len(it.key)+len(it.set)), format, byte(recordItem))
	b = wire.AppendString(b, it.key)
	b = wire.AppendUvarint(b, it.actor)
	b = wire.AppendUvarint(b, uint64(it.deletedAt))
	b = appendSet(appendOrigins(b, it.origins), it.set)
	it.set = b[len(b)-len(it.set):]
	return b
}

func encodeDrop(key string) []byte { return wire.AppendString([]byte{format, byte(recordDrop)}, key) }

func encodeHint(k recordKind, d *hint) []byte {
	b := wire.AppendString(wire.AppendString([]byte{format, byte(k)}, d.key), d.target)
	if k == recordHint {
		b = wire.AppendUvarint(b, uint64(d.born))
	}
	return b
}

// record is any record; which fields count depends on the kind.
type record struct {
	kind recordKind
	meta meta
	item item
	hint hint
	key  string // Drop
}

// decodeRecord reads a record. It does not bound keys and values, whose limits may have been lowered.
func decodeRecord(p []byte) (rec record, err error) {
	r, err := readFormat(p, "record")
	if err != nil {
		return rec, err
	}
	rec.kind = recordKind(r.Byte())
	span := func() time.Duration {
		v := r.Uvarint()
		if v > 1<<62 {
			r.Fail("time %d", v)
		}
		return time.Duration(v)
	}
	switch rec.kind {
	case recordMeta, recordWipe:
		m := &rec.meta
		m.node, m.start, m.incarnation = readNode(&r), r.Uvarint(), r.Uvarint()
		m.epoch, m.ring, m.ringEpoch = r.Uvarint(), r.Uvarint(), r.Uvarint()
		m.stale, m.refill, m.at, m.rejected = r.Bool(), r.Bool(), span(), readOrigins(&r)
	case recordItem:
		rec.item = item{key: r.String(), actor: r.Uvarint(), deletedAt: span(), origins: readOrigins(&r)}
		rec.item.set = readSet(&r)
	case recordDrop:
		rec.key = r.String()
	case recordHint:
		rec.hint = hint{key: r.String(), target: readNode(&r), born: span()}
	case recordHintEnded:
		rec.hint = hint{key: r.String(), target: readNode(&r)}
	default:
		r.Fail("record kind %d", byte(rec.kind))
	}
	if err := r.Done(); err != nil {
		return rec, fmt.Errorf("leaderless: record: %w", err)
	}
	return rec, nil
}

// Replay takes back one record. It rejects the journal of another node. A journal may begin before the first record
// that had to be kept, so that a record may be about a thing that is gone. This is harmless, because the last record
// about a thing decides its state.
func (c *Core) Replay(p []byte) error {
	if greeting.IsRecord(p) {
		c.ledger.last++
		return nil
	}
	rec, err := decodeRecord(p)
	if err != nil {
		return err
	}
	switch rec.kind {
	case recordMeta, recordWipe:
		if rec.meta.node != c.cfg.ID {
			return fmt.Errorf("leaderless: the journal belongs to %q, not to %q", rec.meta.node, c.cfg.ID)
		}
		if rec.kind == recordWipe {
			c.forgetAll()
		}
		c.meta = rec.meta
		c.ledger.saved(&c.metaLink)
		return nil
	case recordItem:
		c.replayItem(&rec.item)
		return nil
	case recordHint:
		d := c.hints.add(rec.hint.target, rec.hint.key, c.items[rec.hint.key])
		d.born = rec.hint.born
		c.ledger.saved(&d.link)
		return nil
	case recordDrop:
		if it := c.items[rec.key]; it != nil {
			c.forgetItem(it)
		}
	case recordHintEnded:
		if d := c.hints.find(rec.hint.target, rec.hint.key); d != nil {
			c.forgetHint(d)
		} else if rec.hint.target == "" {
			err = c.placements.replay(rec.hint.key)
		}
	}
	c.ledger.last++
	return err
}
