package swim

import "github.com/coterie-go/coterie"

// relay is a ping that this member sends for another member, the origin (SWIM's ping-req).
type relay struct {
	number uint64 // the number of this member's ping
	theirs uint64 // the number of the origin's probe
	origin coterie.NodeID
	nackAt int64 // when the origin is told that there is no response yet; never once it was told
	endAt  int64 // when the origin no longer waits
}

// maxRelays bounds the relays in progress. A period has k relays for each probe that fails.
const maxRelays = 256

// relays holds the relays in progress, in no order. No relay has a nackAt or an endAt before dueAt.
type relays struct {
	pending []relay
	dueAt   int64
}

func (rs *relays) full() bool { return len(rs.pending) >= maxRelays }

func (rs *relays) add(r relay) {
	rs.pending = append(rs.pending, r)
	rs.dueAt = min(rs.dueAt, r.nackAt)
}

// take removes and returns the relay whose ping has a number.
func (rs *relays) take(number uint64) (relay, bool) {
	for i, r := range rs.pending {
		if r.number == number {
			rs.remove(i)
			return r, true
		}
	}
	return relay{}, false
}

// expire calls nack once for each relay whose nack is due, and drops the relays that have ended.
func (rs *relays) expire(now int64, nack func(relay)) {
	rs.dueAt = never
	for i := 0; i < len(rs.pending); {
		r := &rs.pending[i]
		if r.nackAt <= now {
			r.nackAt = never
			nack(*r)
		}
		if r.endAt <= now {
			rs.remove(i)
			continue
		}
		rs.dueAt = min(rs.dueAt, r.nackAt, r.endAt)
		i++
	}
}

func (rs *relays) remove(i int) {
	last := len(rs.pending) - 1
	rs.pending[i] = rs.pending[last]
	rs.pending = rs.pending[:last]
}

// relay pings a member for another member.
func (c *Core) relay(from coterie.NodeID, m *message) {
	target := c.lookup(m.target)
	if target == nil || target == c.self || c.relays.full() {
		return
	}
	c.lastProbe++
	c.relays.add(relay{
		number: c.lastProbe, theirs: m.number, origin: from,
		nackAt: c.now + int64(c.cfg.ProbeTimeout)*4/5,
		endAt:  c.now + int64(c.cfg.ProbeInterval),
	})
	c.begin()
	c.packet = appendProbe(c.packet, kindPing, c.lastProbe)
	c.send(target.nodeID())
}

// nack tells the origin of a relay that this member is up, although the target has not answered (Lifeguard, LHA-Probe).
func (c *Core) nack(r relay) {
	if !c.cfg.plain {
		c.begin()
		c.packet = appendProbe(c.packet, kindNack, r.theirs)
		c.send(r.origin)
	}
}
