package raft

import (
	"cmp"
	"fmt"
	"math"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/replica"
)

// spooledLog continues the log of a leader backwards, on the disk. It is empty on other nodes, and in a Core without a Node.
type spooledLog struct {
	part.Spool
	terms termRuns // of the entries from the start of the spool on
	state part.State
}

// restartPatience is for how many election time-outs a peer may be silent in the middle of catching up.
const restartPatience = 30

func (c *Core) spools() bool { return c.cfg.demands || c.cfg.driven }

// logStart returns the index after which a leader can send entries.
func (c *Core) logStart() uint64 { return c.spool.Start(c.log.start) }

// sentTerm returns the term of an entry from logStart on.
func (c *Core) sentTerm(index uint64) uint64 {
	if term, ok := c.log.term(index); ok {
		return term
	}
	return c.spool.terms.at(index)
}

// needOf returns the index after which a peer needs the log, if the leader keeps the log for it. The memory is about to
// release the entries through cut.
func (c *Core) needOf(p *peer, cut uint64) (after uint64, kept bool) {
	if p == c.lead.self || p.seat.witness || p.seat.leaving {
		return 0, false
	}
	after, begun := p.match, p.match >= c.logStart()
	if p.transfer != nil {
		after, begun = max(after, p.transfer.base.index), p.transfer.Offset() > 0
	} else if p.match == 0 && !p.behind {
		after = min(p.next-1, c.lead.inherited) // a guess, for a peer that has not answered this leader
	}
	silence := p.presence.silence(c.now)
	answers := silence <= 2*c.cfg.ElectionTimeout && !p.presence.closed
	switch {
	case after < c.logStart(): // it needs a newer snapshot
		return max(c.base.index, c.logStart()), p.behind && answers
	case p.behind:
		return after, answers || (begun && c.spools() && silence <= restartPatience*c.cfg.ElectionTimeout)
	case after >= cut || !c.spools() || !c.spool.Large(c.spool.state) || c.cfg.TrailingEntries < defaultTrailingEntries:
		return 0, false
	}
	return after, answers || c.spool.Bytes()+int64(c.log.cost(max(after, c.log.start), cut)) <= int64(c.cfg.TrailingBytes)
}

// need is the least needOf of all peers, or the highest number if there is none. For deserving, see part.Spool.Regulate.
func (c *Core) need(cut uint64) (after uint64, deserving coterie.NodeID) {
	after = math.MaxUint64
	if c.lead == nil {
		return after, ""
	}
	for _, p := range c.lead.peers {
		if index, kept := c.needOf(p, cut); kept {
			after = min(after, index)
			if p.behind && !p.outrun && c.advances(p) {
				deserving = p.id
			}
		}
	}
	return after, deserving
}

// advances reports whether a peer is catching up. The times to write and to restore a snapshot count, because they show nothing.
func (c *Core) advances(p *peer) bool {
	var offset int64
	if p.transfer != nil {
		offset = p.transfer.Offset()
	}
	unwritten := c.base.index < c.logStart() || replica.IsStub(c.base.snapshot.Name)
	waits := p.match < c.logStart() && offset == 0 && unwritten
	if s := &p.stride; p.match > s.match || offset > s.offset {
		*s = stride{p.match, offset, c.now}
	}
	lately := 2 * c.cfg.ElectionTimeout
	return p.presence.silence(c.now) <= lately && (waits || p.loading || c.now-p.stride.at <= lately)
}

// stride is the last progress of a peer.
type stride struct {
	match  uint64
	offset int64
	at     instant
}

// cutLogThrough releases entries from the memory. The entries that a peer needs go to the spool.
func (c *Core) cutLogThrough(through uint64) {
	if through <= c.log.start {
		return
	}
	if after, _ := c.need(through); c.spools() {
		c.spool.Release(after)
		c.spool.Add(max(after, c.log.start), through, func(prev uint64) ([]byte, uint64) { return c.encodeSegment(prev, through) })
	}
	c.log.compact(through)
	c.tendSpool()
}

// encodeSegment returns an append with the entries after prev, and at most through an index.
func (c *Core) encodeSegment(prev, through uint64) (data []byte, last uint64) {
	m, bytes := c.appendMessage(prev), 0
	c.spool.terms.add(prev, m.at)
	for last = prev; last < through && bytes <= c.spool.SegmentBytes(); {
		last++
		bytes += costOf(c.log.at(last))
		c.spool.terms.add(last, c.log.at(last).Term)
	}
	m.count = int(last - prev)
	data = appendHeader(m.header(make([]byte, 0, bytes)), &m)
	for i := prev; i < last; i++ {
		data = appendEntry(data, c.log.at(i+1), c.term)
	}
	return data, last
}

// tendSpool releases the segments that the peers have got, and sets the pace of the writers.
func (c *Core) tendSpool() {
	if !c.spool.Active() {
		return
	}
	after, deserving := c.need(c.log.start)
	if after == math.MaxUint64 {
		c.spool.Clear()
		c.spool.terms = nil
		return
	}
	c.spool.Release(after)
	if c.spool.Regulate(c.spool.state, deserving) {
		for _, p := range c.lead.peers {
			p.outrun = p.outrun || p.match < c.log.start
		}
	}
}

// logFor returns the log that has the next entry for a peer, or nil while the disk reads it.
func (c *Core) logFor(p *peer) *entryLog {
	if p.next > c.log.start {
		p.segment = nil
		return &c.log
	}
	if s := p.segment; s != nil && s.start < p.next && p.next <= s.last() {
		return s
	}
	data := c.spool.Get(p.next)
	if data == nil {
		return nil
	}
	var m message
	err := m.decode(data)
	p.segment = new(entryLog)
	p.segment.reset(m.index, m.at)
	if err = cmp.Or(err, m.readEntries(p.segment.room(m.count))); err != nil {
		panic(fmt.Sprintf("raft: a segment of the spool has its checksum, but: %v", err))
	}
	p.segment.extend(m.count)
	return p.segment
}
