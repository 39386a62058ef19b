package chain

import (
	"time"

	"github.com/coterie-go/coterie"
)

// A head must have all that was ever committed. Its disk may have returned to an earlier moment, and the others cannot
// tell this from a restart if the node was not started in between. But every node of the chain has all that was
// committed. A head therefore begins its term only when it has the longer of two histories: its own and its
// successor's. The history with the newer last term is the longer one. Any other node serves no reads before it has
// everything that the head had at first.

// recovery is a head's request for the entries that only its successor has.
type recovery struct {
	done  bool // in this view and incarnation
	from  uint64
	asked time.Time // zero if no question is in flight
}

// recovered reports whether the head may begin its term, and asks its successor if it may not yet.
func (c *Core) recovered() bool {
	r := &c.recovery
	if !r.done && len(c.view.Chain) == 1 {
		r.done = true // nobody to ask
	}
	if !r.done && r.asked.IsZero() {
		r.from = c.hist.last()
		c.ask()
	}
	return r.done
}

// ask asks the successor for the entries behind an entry of this history.
func (c *Core) ask() {
	r := &c.recovery
	r.asked = c.now
	at, _ := c.hist.termAt(r.from)
	c.out.SendEarly(c.view.Chain[1], c.encode(&message{
		kind: kindAsk, term: term{epoch: c.view.Epoch}, seq: r.from, at: at, committed: c.hist.last(), wrote: c.hist.lastTerm(),
	}))
}

func (c *Core) repeatAsk() {
	if r := &c.recovery; c.isHead() && !r.done && !r.asked.IsZero() && c.now.Sub(r.asked) >= c.cfg.Heartbeat {
		c.ask()
	}
}

// receiveAsk answers the head. It sends no entries if the head's history is the longer one. Else it sends the entries
// behind the entry that the head names, or behind an earlier entry where the histories can be equal.
func (c *Core) receiveAsk(from coterie.NodeID, m *message) {
	if from != c.view.Head() || c.place != 1 {
		return
	}
	response := message{kind: kindReturn, term: term{c.view.Epoch, maxBoot}, seq: m.seq, at: m.at, wrote: m.at}
	last := c.hist.lastTerm()
	switch {
	case last.before(m.wrote) || last == m.wrote && c.hist.last() <= m.committed: // it has the longer one
	case m.seq < c.hist.base:
		response.want = true // a snapshot: the head cannot have been here of late
	default:
		prev := min(m.seq, c.hist.last())
		for prev > c.hist.base {
			if t, _ := c.hist.termAt(prev); !m.at.before(t) {
				break
			}
			prev--
		}
		response.seq = prev
		response.at, _ = c.hist.termAt(prev)
		response.entries = c.run(prev, c.hist.last(), maxMessageBytes)
		response.wrote, response.time = response.at, c.time
		if len(response.entries) > 0 {
			response.wrote, response.time = response.entries[0].term, response.entries[0].Time
		}
	}
	c.out.SendEarly(from, c.encode(&response))
}

// receiveReturn takes the entries of the successor.
func (c *Core) receiveReturn(from coterie.NodeID, m *message) {
	r := &c.recovery
	if !c.isHead() || r.done || r.asked.IsZero() || len(c.view.Chain) == 1 || from != c.view.Chain[1] || m.seq > r.from {
		return
	}
	t, ok := c.hist.termAt(m.seq)
	switch {
	case m.want || !ok:
		c.outdate()
		return
	case t != m.at: // the histories part before
		if m.seq <= c.hist.base {
			c.outdate()
			return
		}
		r.from = m.seq - 1
		c.ask()
		return
	case len(m.entries) == 0:
		r.done = true
		c.lead()
		return
	}
	c.adoptReturned(m)
	r.from = c.hist.last()
	c.ask()
}

// adoptReturned appends the entries that this history lacks, in place of others.
func (c *Core) adoptReturned(m *message) {
	prev, entries := m.seq, m.entries
	for len(entries) > 0 {
		t, ok := c.hist.termAt(prev + 1)
		if !ok || t != m.wrote {
			break
		}
		prev, entries = prev+1, entries[1:]
	}
	if len(entries) == 0 {
		return
	}
	c.truncate(prev)
	c.time = max(c.time, m.time)
	part := c.update(prev, false)
	part.term, part.entries, part.wrote, part.time = m.wrote, entries, m.wrote, m.time
	c.hist.append(entries...)
	c.appended(prev, c.encode(&part))
}
