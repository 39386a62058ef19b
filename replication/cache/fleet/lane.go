package fleet

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Transports and hosts drop messages when their queues are full. So a node keeps only a window of large values in flight
// to each peer, and the other values wait in a lane. A mark follows the values over the link, and its response shows that
// they have left the queues. A mark is a probe that names no Set.
//
// To the protocol a lane is only a delay of the network. Messages without a large value use no lane.

const (
	windowBytes    = maxValueBytes // two windows and one more value fit the default queue of transport/tcp
	fanInBytes     = 16 << 20      // the windows of all peers towards one node; two of these fit its share of a host's inbox
	marksPerWindow = 4             // so that the link stays busy while a response travels
)

// lanes are the ways to one peer. Values up to frameBytes have their own lane, so that they do not wait for bulk data.
type lanes [2]lane

// lane is a queue of values and its window.
type lane struct {
	queue           []*parcel
	replyBytes      int64 // the size of the replies in queue
	sent, confirmed int64 // bytes of values since the lane began
	marked          int64 // sent, at the last mark
	marks           []mark
}

// mark is an unanswered question whether the peer has got past the first bytes of a lane.
type mark struct {
	id      uint64
	through int64
}

// parcel is a reply or a Set that waits in a lane. For a Set it has only the kind and the id, and the call has the rest.
type parcel struct {
	message
	reader process
	header header    // when the home made the reply
	heard  time.Time // when the reader last repeated its request
}

// links holds the lanes to all peers. replies and replyBytes cover exactly the replies that wait in these lanes.
type links struct {
	lanes      map[coterie.NodeID]*lanes
	replies    map[origin]*parcel
	replyBytes int64
	maxWindow  int64 // bytes
}

func (k *links) laneFor(to coterie.NodeID, value []byte) *lane {
	if k.lanes[to] == nil {
		k.lanes[to] = new(lanes)
	}
	if len(value) <= frameBytes {
		return &k.lanes[to][0]
	}
	return &k.lanes[to][1]
}

// window returns the bytes that a lane may have in flight, in a fleet of so many nodes.
func (k *links) window(nodes int) int64 { return min(k.maxWindow, fanInBytes/int64(max(nodes-1, 1))) }

// admitsReply reports whether a lane may queue another reply. A lane may take as many bytes as all lanes leave free of the
// limit, so a deaf reader leaves room for other readers.
func (k *links) admitsReply(l *lane, limit int64) bool { return l.replyBytes < limit-k.replyBytes }

func (k *links) queueReply(l *lane, p *parcel) {
	l.queue, k.replies[origin{p.reader, p.id}] = append(l.queue, p), p
	l.replyBytes += int64(p.size())
	k.replyBytes += int64(p.size())
}

// releaseReply stops counting a reply that leaves its lane.
func (k *links) releaseReply(l *lane, p *parcel) {
	delete(k.replies, origin{p.reader, p.id})
	l.replyBytes -= int64(p.size())
	k.replyBytes -= int64(p.size())
}

func (c *Core) window() int64 { return c.links.window(len(c.list.nodes)) }

// hasRoom reports whether a value may leave now. A value may be larger than the rest of the window.
func (c *Core) hasRoom(l *lane) bool { return l.sent-l.confirmed < c.window() }

// sendReply sends the reply to a read, or queues it. If the lanes are full, the reply is dropped before it has used the link,
// and the reader asks again.
func (c *Core) sendReply(to process, reply message) {
	if len(reply.value) <= c.smallValue || to.id == c.self.id { // a host drops no message to itself
		c.send(to.id, reply)
		return
	}
	switch l := c.links.laneFor(to.id, reply.value); {
	case len(l.queue) == 0 && c.hasRoom(l):
		c.send(to.id, reply)
		c.countSent(to.id, l, reply.value)
	case c.links.admitsReply(l, max(c.cfg.MaxBytes, 2*maxPendingBytes)):
		c.links.queueReply(l, &parcel{message: reply, reader: to, header: c.header(), heard: c.now})
	default:
		c.metrics.Deferred++
	}
}

// queueSet sends a Set with a large value as soon as its lane has room.
func (c *Core) queueSet(set *call) {
	l := c.links.laneFor(set.to[0], set.value)
	if len(l.queue) == 0 && c.hasRoom(l) {
		c.sendSet(l, set)
		return
	}
	l.queue, set.queued = append(l.queue, &parcel{message: message{kind: kindSet, id: set.id}}), true
}

func (c *Core) sendSet(l *lane, set *call) {
	c.calls.setProbe(set, c.newID())
	set.queued, set.lastFull = false, set.repeats
	c.sendRequest(set, set.message)
	c.countSent(set.to[0], l, set.value)
}

func (c *Core) countSent(to coterie.NodeID, l *lane, value []byte) {
	if l.sent += int64(len(value)); l.sent-l.marked >= c.window()/marksPerWindow {
		c.sendMark(to, l)
	}
}

// sendMark asks about all values so far. It repeats the last mark if no value has left since then.
func (c *Core) sendMark(to coterie.NodeID, l *lane) {
	if l.sent > l.marked || len(l.marks) == 0 {
		l.marks, l.marked = append(l.marks, mark{c.newID(), l.sent}), l.sent
	}
	c.send(to, message{kind: kindRecall, status: statusProbe, id: l.marks[len(l.marks)-1].id})
}

// onMarkAnswered opens the window of the lane that has sent the mark, if there is such a lane.
func (c *Core) onMarkAnswered(from coterie.NodeID, id uint64) {
	both := c.links.lanes[from]
	if both == nil {
		return
	}
	for i := range both {
		l := &both[i]
		if at := slices.IndexFunc(l.marks, func(m mark) bool { return m.id == id }); at >= 0 {
			l.confirmed, l.marks = l.marks[at].through, l.marks[at+1:]
			c.drain(from, l)
		}
	}
}

func (c *Core) drain(to coterie.NodeID, l *lane) {
	for len(l.queue) > 0 && c.hasRoom(l) {
		p := l.queue[0]
		l.queue[0], l.queue = nil, l.queue[1:]
		if p.kind == kindReply {
			c.links.releaseReply(l, p)
			if p.header != c.header() { // a lease holds only in the epoch of its grant
				p.lease = 0
			}
			c.send(to, p.message)
			c.countSent(to, l, p.value)
		} else if set := c.calls.attempts[p.id]; set != nil {
			if set.lastFull == 0 { // many small writes may have passed, and the home rejects an id far behind them
				c.calls.renumber(set, c.newID())
				c.calls.track(set)
			}
			c.sendSet(l, set)
		}
	}
}

// tendLanes releases the parcels whose callers have left, and repeats the marks for which parcels wait.
func (c *Core) tendLanes() {
	for _, to := range slices.Sorted(maps.Keys(c.links.lanes)) {
		both := c.links.lanes[to]
		for i := range both {
			l := &both[i]
			c.dropAbandoned(l)
			if len(l.queue) > 0 {
				c.sendMark(to, l)
			}
		}
		if _, listed := c.list.members[to]; !listed && len(both[0].queue)+len(both[1].queue) == 0 {
			delete(c.links.lanes, to)
		}
	}
}

func (c *Core) dropAbandoned(l *lane) {
	l.queue = slices.DeleteFunc(l.queue, func(p *parcel) bool {
		if p.kind == kindSet {
			return c.calls.attempts[p.id] == nil
		}
		silent := c.now.Sub(p.heard) > c.cfg.timeout()
		if silent {
			c.links.releaseReply(l, p)
		}
		return silent
	})
}
