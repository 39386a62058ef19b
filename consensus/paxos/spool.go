package paxos

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// spooledLog continues the log backwards, on the disk, for the nodes that learn from this node. A Core without a Node has none.
type spooledLog struct {
	part.Spool
	state  part.State
	pupils map[coterie.NodeID]*pupil
	outrun map[coterie.NodeID]greeting.ID // the incarnations that have used up a budget
}

// pupil is a node that has asked for chosen slots or for a snapshot.
type pupil struct {
	after    uint64 // it has the slots through this slot, or is fetching a snapshot of them
	offset   int64  // in that snapshot
	asked    instant
	advanced instant
	fetched  bool   // it has needed a snapshot
	next     uint64 // the first slot of the answers that wait
	waits    uint64 // the answers that it gets when the disk has read a segment
}

// pupilPatience is for how many election time-outs a pupil may be silent, for example during a restart.
const pupilPatience = 30

func (c *Core) logStart() uint64 { return c.spool.Start(c.log.start) }

// notePupil takes a question for slots, or for the named snapshot.
// The wait for a whole snapshot counts as progress, because the pupil is not to blame for it.
func (c *Core) notePupil(id coterie.NodeID, after uint64, offset int64, snapshot string) {
	if !c.cfg.driven {
		return
	}
	p := c.spool.pupils[id]
	if p == nil {
		p = new(pupil)
		c.spool.pupils[id] = p
	}
	if after > p.after || offset > p.offset || replica.IsStub(snapshot) {
		p.advanced = c.now
	}
	p.after, p.offset, p.asked = after, offset, c.now
	p.fetched = p.fetched || snapshot != ""
}

// need returns the slot after which a pupil needs the log, or the highest number if none does.
// For deserving, see part.Spool.Regulate.
func (c *Core) need() (after uint64, deserving coterie.NodeID) {
	after = math.MaxUint64
	for id, p := range c.spool.pupils {
		if c.now-p.asked > pupilPatience*c.cfg.ElectionTimeout || p.after < c.logStart() || c.hasCaughtUp(id) {
			delete(c.spool.pupils, id)
			continue
		}
		after = min(after, p.after)
		last, outrun := c.spool.outrun[id]
		outrun = outrun && last == c.incarnationOf(id)
		if c.lead != nil && p.fetched && !outrun && c.now-p.advanced <= 3*c.cfg.ElectionTimeout {
			deserving = max(deserving, id)
		}
	}
	return after, deserving
}

// hasCaughtUp reports whether a pupil has stopped asking, and follows the Accepts of this leader.
func (c *Core) hasCaughtUp(id coterie.NodeID) bool {
	p := c.spool.pupils[id]
	return c.lead != nil && c.now-p.asked > 2*c.cfg.ElectionTimeout && c.lead.knows(id) > max(p.after, c.log.start)
}

// cutLogThrough releases slots from the memory. The slots that a pupil needs go to the spool.
func (c *Core) cutLogThrough(through uint64) {
	if c.recv.base.known {
		clear(c.spool.pupils) // the driver writes one file at a time, and the incoming snapshot replaces this log
	}
	after, _ := c.need()
	c.spool.Release(after)
	c.spool.Add(max(after, c.log.start), through, func(prev uint64) ([]byte, uint64) {
		last := prev
		for bytes := 0; last < through && bytes <= c.spool.SegmentBytes(); last++ {
			_, e := c.log.at(last + 1)
			bytes += len(e.Command) + valueBytes
		}
		return c.encodeSlots(&c.log, kindChosen, c.promised, prev+1, last+1, c.spool.SegmentBytes()), last
	})
	c.log.compact(through)
	c.tendSpool()
}

// tendSpool releases the segments that the pupils have got, and sets the pace of the writers.
func (c *Core) tendSpool() {
	if !c.spool.Active() {
		return
	}
	after, deserving := c.need()
	if after == math.MaxUint64 {
		c.spool.Clear()
		return
	}
	c.spool.Release(after)
	if c.spool.Regulate(c.spool.state, deserving) {
		for id := range c.spool.pupils {
			c.spool.outrun[id] = c.incarnationOf(id)
		}
	}
}

// incarnationOf returns the incarnation in the last greeting of a member, or 0.
func (c *Core) incarnationOf(id coterie.NodeID) greeting.ID {
	if g, _ := c.peers.Find(id); len(g.Incarnations) > 0 {
		return g.Incarnations[0]
	}
	return 0
}

// teach sends the chosen values from a slot on, in at most so many answers.
func (c *Core) teach(to coterie.NodeID, first, answers uint64) {
	var log *slotLog
	for ; answers > 0 && first <= c.chosen; answers-- {
		if log == nil || first > log.last() {
			log = c.logWith(first)
		}
		if log == nil {
			p := c.spool.pupils[to]
			p.next, p.waits = first, answers
			return
		}
		var payload []byte
		payload, first = c.encodeRun(log, kindChosen, c.promised, first, min(c.chosen, log.last()))
		c.out.Send(to, payload)
	}
}

// resumeTeaching sends the answers that have waited for the disk.
func (c *Core) resumeTeaching() {
	for _, id := range slices.Sorted(maps.Keys(c.spool.pupils)) {
		p := c.spool.pupils[id]
		answers := p.waits
		p.waits = 0
		if p.next > c.logStart() {
			c.teach(id, p.next, answers)
		}
	}
}

// logWith returns the log that has a chosen slot, or nil while the disk reads it.
func (c *Core) logWith(first uint64) *slotLog {
	if first > c.log.start {
		return &c.log
	}
	data, _ := greeting.Unwrap(c.spool.Get(first))
	if data == nil {
		return nil
	}
	var m message
	if err := cmp.Or(m.decode(data, c.promised), m.readValues()); err != nil {
		panic(fmt.Sprintf("paxos: a segment of the spool has its checksum, but: %v", err))
	}
	log := &slotLog{start: m.first - 1, entries: m.entries, slots: make([]slot, m.count)}
	for i := range log.slots {
		log.slots[i].origin = log.era(m.meta(i).origin)
	}
	return log
}
