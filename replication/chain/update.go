package chain

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/pace"
)

// predecessor is the node that feeds this one; empty if none does.
func (c *Core) predecessor() coterie.NodeID {
	switch {
	case c.place > 0:
		return c.view.Chain[c.place-1]
	case c.isLearner():
		return c.view.Tail()
	}
	return ""
}

func (c *Core) isHead() bool { return c.place == 0 }
func (c *Core) isTail() bool { return c.place >= 0 && c.place == len(c.view.Chain)-1 }

func (c *Core) isLearner() bool { return slices.Contains(c.view.Learners, c.cfg.ID) }

// batch holds the commands that the head appends at Ready. bytes is the total size of entries.
type batch struct {
	entries  []Entry
	bytes    int
	pace     pace.Pace
	inflight resend.Stream // the appended entries that are not committed
}

func newBatch(cfg *Config) batch {
	return batch{inflight: resend.NewStream(cfg.Heartbeat, cfg.Lease/2)}
}

func (b *batch) add(e Entry) {
	b.entries = append(b.entries, e)
	b.bytes += e.size()
}

func (b *batch) prepend(e Entry) {
	b.entries = slices.Insert(b.entries, 0, e)
	b.bytes += e.size()
}

// insertCommand puts an entry before all commands, and behind the entry that begins a term.
func (b *batch) insertCommand(e Entry) {
	b.entries = slices.Insert(b.entries, slices.IndexFunc(b.entries, isCommand), e)
	b.bytes += e.size()
}

// appended removes the first n entries, which now end the history at last.
func (b *batch) appended(now time.Time, n int, last uint64) {
	for i := range n {
		b.bytes -= b.entries[i].size()
	}
	b.entries = cut(b.entries, n)
	b.pace.Appended(now, last)
}

// holds reports whether a command of a node waits.
func (b *batch) holds(origin coterie.NodeID) bool {
	return slices.ContainsFunc(b.entries, func(e Entry) bool { return e.Origin == origin })
}

// due reports whether commands wait, and the links of the chain have room for them.
func (b *batch) due() bool { return len(b.entries) > 0 && b.inflight.Room() > 0 }

// appendBatch gives the batch's commands their places in the history: the head's "process update". Commands beyond the
// window wait, so that beats pass a saturated link. The Updates are short, because each node passes on only a whole one.
func (c *Core) appendBatch() {
	c.beginWithLimits()
	c.time = max(c.time, c.wallTime())
	rest := c.batch.entries
	for len(rest) > 0 && c.batch.inflight.Room() > 0 {
		n, size := 0, 0
		for n < len(rest) && (n == 0 || size+rest[n].size() <= updateBytes) {
			size += rest[n].size()
			rest[n].term, rest[n].Time = c.term, c.time
			n++
		}
		prev := c.hist.last()
		m := c.update(prev, false)
		m.entries, m.wrote, m.time = rest[:n], c.term, c.time
		c.hist.append(rest[:n]...)
		c.matched = c.hist.last()
		c.extended(prev, c.encode(&m))
		c.batch.inflight.SentThrough(c.now, c.hist.last(), size)
		rest = rest[n:]
	}
	c.batch.appended(c.now, len(c.batch.entries)-len(rest), c.hist.last())
}

func (c *Core) wallTime() int64 {
	if c.cfg.Clock == nil {
		return 0
	}
	return c.cfg.Clock().UnixNano()
}

// update begins an Update of the entries behind prev.
func (c *Core) update(prev uint64, want bool) message {
	at, _ := c.hist.termAt(prev)
	return message{kind: kindUpdate, term: c.term, seq: prev, at: at, want: want}
}

// extended continues with entries that were just appended behind prev. The Update that brought them is their record,
// and goes down the chain while it is being written. The Update confirms nothing: Stable messages report the entries on
// disk.
func (c *Core) extended(prev uint64, payload []byte) {
	last := c.hist.last()
	for _, f := range c.down {
		if f.repair == nil && f.next == prev+1 {
			c.out.SendEarly(f.id, payload)
			f.next = last + 1
		}
	}
	c.appended(prev, payload)
}

// appended saves and reports the entries that were appended behind prev.
func (c *Core) appended(prev uint64, record []byte) {
	c.save(record)
	c.journal.mark(prev)
	last := c.hist.last()
	entries := c.hist.between(prev, last)
	c.sent += c.hist.size(prev, last)
	c.requests.appended(c, entries)
	c.out.Emit(Appended{First: prev + 1, Entries: entries})
}

// adopt takes over a term of the head, if it is no older than the known term. Of the history, only the committed part is
// known to be of a new term.
func (c *Core) adopt(t term) bool {
	switch {
	case t.before(c.term):
		return false
	case c.term.before(t):
		c.term, c.matched = t, c.committed
		c.acks.newTerm()
		if c.hist.lastTerm() == t { // this node has been in it before
			c.matched = c.hist.last()
		}
		c.rewind()
	}
	return true
}

// rewind makes every follower's state unknown: each is assumed to have all, and complains if it has not.
func (c *Core) rewind() {
	for _, f := range c.down {
		*f = follower{id: f.id, next: c.hist.last() + 1, moved: c.now, trip: f.trip}
	}
	c.acks.sentStable = 0
}

// propagate appends one Update.
func (c *Core) propagate(from coterie.NodeID, m *message, payload []byte) error {
	if from != c.predecessor() || m.term.boot == 0 || m.term.before(c.term) {
		return nil
	}
	if seq, ok := c.contradiction(m); ok {
		return fmt.Errorf("chain: %q contradicts what is committed at %d: %w", from, seq, wire.ErrMalformed)
	}
	c.adopt(m.term)
	last := m.seq + uint64(len(m.entries))
	if last <= c.hist.base { // long there
		c.confirm(from, m)
		return nil
	}
	entries := m.entries
	prev := m.seq
	if prev < c.hist.base {
		entries, prev = entries[c.hist.base-prev:], c.hist.base
	} else if t, ok := c.hist.termAt(prev); !ok || t != m.at {
		if ok || !c.gap.hold(c.now, m, payload) {
			c.beat(from, true)
		}
		return nil
	}
	fresh := 0
	for ; fresh < len(entries); fresh++ {
		t, ok := c.hist.termAt(prev + uint64(fresh) + 1)
		if ok && t != m.wrote {
			c.truncate(prev + uint64(fresh))
			ok = false
		}
		if !ok {
			break
		}
	}
	room := c.maxLogBytes() - c.hist.bytes
	if fresh < len(entries) && len(payload) > room && int64(c.hist.bytes) >= c.snapshots.dueAfter() {
		return nil // until the snapshot that is due makes room; it will be sent again
	}
	c.take(m, entries[fresh:], prev+uint64(fresh), fresh == 0 && prev == m.seq, payload)
	c.matched = max(c.matched, last)
	c.name(greeting.ID(m.group))
	c.confirm(from, m)
	return nil
}

// contradiction finds a committed entry for which an Update has another entry. No correct node sends such an Update.
func (c *Core) contradiction(m *message) (seq uint64, found bool) {
	for i := range m.entries {
		seq := m.seq + uint64(i) + 1
		if seq > c.committed {
			break
		}
		if t, ok := c.hist.termAt(seq); ok && t != m.wrote {
			return seq, true
		}
	}
	return 0, false
}

// take appends new entries behind prev. If they are the whole Update, it is passed on as it came.
func (c *Core) take(m *message, entries []Entry, prev uint64, whole bool, payload []byte) {
	if len(entries) == 0 {
		return
	}
	c.time = max(c.time, m.time)
	c.hist.append(entries...)
	if !whole {
		part := c.update(prev, false)
		part.entries, part.wrote, part.time = entries, m.wrote, m.time
		payload = c.encode(&part)
	}
	c.extended(prev, payload)
}

func (c *Core) confirm(from coterie.NodeID, m *message) {
	if m.want {
		c.beat(from, false)
	}
}

// truncate drops uncommitted entries behind seq that the head's history does not have.
func (c *Core) truncate(seq uint64) {
	c.sent -= c.hist.size(seq, c.hist.last())
	c.hist.truncate(seq)
	c.durable, c.matched = min(c.durable, seq), min(c.matched, seq)
	c.settlement.truncated(seq)
	c.requests.truncated(c)
	c.rewind()
}

// stable is the last entry that this node confirms: it is on disk, and belongs to the history of this term.
func (c *Core) stable() uint64 {
	if c.journal.durableEpoch != c.view.Epoch || c.term.boot == 0 || c.lease.hold.After(c.now) {
		return 0
	}
	return min(c.matched, c.durable)
}

// receiveStable records, at the tail, the last entry that a predecessor confirms.
func (c *Core) receiveStable(from coterie.NodeID, t term, seq, boot uint64) {
	place := slices.Index(c.view.Chain, from)
	if c.isTail() && place >= 0 && !c.acks.late(place, boot) && c.adopt(t) {
		c.acks.confirm(place, boot, seq)
	}
}

// bootOfStable returns the boot in which a Stable was sent. Without the chain's identity a Stable names no boot, but beats do.
// The Stable must still count, or each commit would wait for a beat. It counts for the newest boot, because the gate drops the
// messages of earlier incarnations.
func (c *Core) bootOfStable(from coterie.NodeID, m *message) uint64 {
	place := slices.Index(c.view.Chain, from)
	if m.group != 0 || place < 0 {
		return m.boot
	}
	return c.acks.boots[place]
}

// tell reports the stable entries to the tail. The tail commits the entries that are on every disk, and reports this to
// all nodes. Both depend only on entries that are on disk already, and so need not wait for the records of the batch.
// It returns whether commits are reported to the application.
func (c *Core) tell() bool {
	switch stable := c.stable(); {
	case c.isTail():
		c.commit(c.acks.everywhere(stable))
		if c.committed > c.acks.sentCommit {
			c.acks.sentCommit = c.committed
			c.tellCommitted()
		}
	case stable > c.acks.sentStable && c.place >= 0:
		c.acks.sentStable = stable
		c.out.SendEarly(c.view.Tail(), c.encode(&message{kind: kindStable, term: c.term, seq: stable, boot: c.boot}))
	}
	c.settle()
	if c.emitted == c.committed {
		return false
	}
	entries := c.hist.between(c.emitted, c.committed)
	if c.identity.directory.Group == 0 {
		c.learnName(entries)
	}
	c.requests.committed(c, entries)
	c.out.Emit(Committed{First: c.emitted + 1, Entries: entries})
	c.emitted = c.committed
	return true
}

// tellCommitted is the acknowledgement. It goes from the tail to all nodes at once, rather than up the chain from one
// to the next: as many messages, and one delay.
func (c *Core) tellCommitted() {
	if c.term.boot == 0 {
		return
	}
	payload := c.encode(&message{kind: kindCommit, term: c.term, seq: c.committed})
	for _, id := range c.others() {
		c.out.SendEarly(id, payload)
	}
}

func (c *Core) receiveCommit(from coterie.NodeID, t term, seq uint64) {
	if from == c.view.Tail() && t == c.term {
		c.commit(min(seq, c.matched))
	}
}

func (c *Core) commit(seq uint64) {
	if seq <= c.committed {
		return
	}
	c.sent -= c.hist.size(c.committed, seq)
	c.committed = seq
}
