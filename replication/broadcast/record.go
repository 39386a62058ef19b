package broadcast

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/wire"
)

// Replay takes back a record.
func (c *Core) Replay(record []byte) error {
	if own, ok := c.falseStart(record); ok {
		c.directory = own // peers that are corrected too may know it
		return nil
	}
	var m message
	if err := c.decode(record, &m); err != nil {
		return fmt.Errorf("broadcast: record: %w", err)
	}
	switch m.kind {
	case kindData:
		c.replayData(&m)
	case kindPrepare, kindPropose, kindDecide, kindJump:
		c.replayAgree(&m)
	case kindDone:
		c.replayDone(m.spans)
	case kindBound:
		c.bound = max(c.bound, m.round)
	case kindState:
		c.replayState(&m)
		c.journal = compaction.Growth{}
	case kindDirectory:
		if err := c.replayDirectory(&m); err != nil {
			return err
		}
	default:
		return fmt.Errorf("broadcast: record of kind %d: %w", m.kind, wire.ErrMalformed)
	}
	c.replayed = c.replayed || m.kind != kindDirectory
	c.journal.Add(len(record))
	return nil
}

// replayData takes back messages, which the disk therefore has.
func (c *Core) replayData(m *message) {
	for _, b := range m.batches {
		l := &c.ledgers[b.origin]
		if b.low-1 > l.got {
			l.lost = max(l.lost, b.low-1)
		}
		for _, it := range b.items {
			if b.origin == c.self {
				c.number = max(c.number, it.number)
			}
			if it.number > l.last()+c.window() {
				continue // the beginning of this journal is gone; a State follows
			}
			if e := l.at(it.number, c.know[b.origin]); e != nil && !e.held {
				e.done = e.done || it.number <= l.done
				e.told = e.done
				l.put(e, it, c.now)
			}
		}
		l.settle(c.majority)
		c.trim(b.origin)
	}
}

func (c *Core) replayDone(spans []span) {
	for _, s := range spans {
		l := &c.ledgers[s.origin]
		switch {
		case c.cfg.Order > Reliable:
			l.markUpTo(s.last)
		case s.last > l.last()+c.window(): // as above
		default:
			for n := max(s.first, l.base+1); n <= s.last; n++ {
				l.at(n, c.know[s.origin])
				l.mark(n)
			}
		}
		c.trim(s.origin)
	}
}

// trim drops the messages that were dropped before a restart, because there was no space for them then either. The
// nodes that lack them are reported. Messages that a node finished in the very batch that made space may come back
// unfinished, so that for once the ledger holds more.
func (c *Core) trim(origin int) {
	l := &c.ledgers[origin]
	for l.bytes > c.limit() && c.useless(origin) {
		c.popFirst(l)
		l.shed = l.base
	}
}

// replayState restarts from a compacted state. The messages that are kept follow in records of their own. If a crash
// has cut these off, the messages are in the journal before the state. No other record from before counts: it may be
// the rest of an older state whose beginning is gone.
func (c *Core) replayState(m *message) {
	c.number = max(c.number, m.state.number)
	for i := range c.ledgers {
		old, l := c.ledgers[i], &c.ledgers[i]
		*l = ledger{lost: max(m.state.lost[i], old.base)} // a message that was dropped for lack of room does not come again
		l.forgetTo(m.state.base[i])
		l.shed = max(l.base, old.base) // some of it others may not have: they are told, and say so if they have it
		for n := l.base + 1; n <= old.last(); n++ {
			if e := old.peek(n); e != nil && e.held {
				l.put(l.at(n, c.know[i]), item{number: n, after: e.after, body: e.body}, c.now)
			}
		}
		l.settle(c.majority)
	}
	c.replayDone(m.state.done)
	c.replayAgree(m)
}

// compactBytes is the least size of obsolete records that causes a compaction, so that a small state is saved rarely.
const compactBytes = 1 << 20

// compact restarts the journal from the current state when most of it is no longer needed.
func (c *Core) compact() {
	bytes, kept := c.agree.bytes(), 0
	for i := range c.ledgers {
		l := &c.ledgers[i]
		bytes += l.bytes
		kept += int(l.last() - l.base)
	}
	growth := c.journal
	growth.Replayed(bytes) // the records of the kept messages are the state
	if c.cfg.Order == BestEffort || !growth.Due(compaction.Spacing{Bytes: compactBytes, Entries: 4096 + 4*kept}) {
		return
	}
	c.journal = compaction.Growth{}
	c.save(c.encodeState())
	records := 1
	for i := range c.ledgers {
		records += c.saveLedger(i)
	}
	c.saveDirectory()
	c.out.Keep(records + 1)
}

// saveLedger saves the messages of an origin, and tells in how many records.
func (c *Core) saveLedger(origin int) (records int) {
	l := &c.ledgers[origin]
	var numbers []uint64
	size := 0
	flush := func() {
		if len(numbers) > 0 {
			c.save(c.appendBatch(append(c.head(kindData, size+32), 1), c.low(origin), origin, numbers))
			numbers, size = numbers[:0], 0
			records++
		}
	}
	for n := l.base + 1; n <= l.last(); n++ {
		e := l.peek(n)
		if !e.held {
			continue
		}
		if size+e.size() > maxChunk {
			flush()
		}
		numbers = append(numbers, n)
		size += e.size()
	}
	flush()
	return records
}
