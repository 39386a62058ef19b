package epaxos

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/notice"
)

// peer holds the newest status of another member.
type peer struct {
	executed vector
	heard    part.Instant
	reported presence
}

// presence says how long a member has been silent.
type presence int

const (
	present presence = iota
	silent           // for Config.Timeout, as during a restart
	missing          // also for notice.Grace
)

func (c *Core) presenceOf(member int) presence {
	switch {
	case c.alive(member):
		return present
	case c.now-c.peers[member].heard < notice.Grace:
		return silent
	}
	return missing
}

// peerChanged is an event for the log of a Node.
type peerChanged struct {
	id       coterie.NodeID
	presence presence
}

func (c *Core) alive(member int) bool {
	return member == c.self || c.now-c.peers[member].heard < c.cfg.Timeout
}

func (c *Core) countAlive() (count int) {
	for member := range c.peers {
		if c.alive(member) {
			count++
		}
	}
	return count
}

func (c *Core) reportPeers() {
	for member := range c.peers {
		if p, current := &c.peers[member], c.presenceOf(member); p.reported != current {
			p.reported = current
			c.out.Emit(peerChanged{c.roster.IDs[member], current})
		}
	}
}

// commitPrefix returns the instances whose commits this replica does not need any more.
func (c *Core) commitPrefix() vector {
	prefix := slices.Clone(c.executed)
	if c.incoming != nil {
		prefix.merge(c.incoming.floor)
	}
	for owner := range prefix {
		for c.findCommitted(instanceID{owner, prefix[owner] + 1}) != nil {
			prefix[owner]++
		}
	}
	return prefix
}

// handleStatus compares with the peer's previous status, because the commits of the newest status may still be in flight.
func (c *Core) handleStatus(from int, m *message) {
	p, prefix := &c.peers[from], c.commitPrefix()
	if m.kind == kindFetched && !slices.Equal(prefix, c.fetchedTo) {
		c.fetchAt = c.now // the response has helped, so the next Fetch need not wait
	}
	if !prefix.covers(p.executed) {
		c.fetch(from)
	}
	p.executed, p.heard = m.deps, c.now
}

func (c *Core) fetch(from int) {
	if c.now < c.fetchAt || c.backlog.Bytes >= maxUnapplied {
		return
	}
	// A random pause lets the status of another peer come first, in case this peer cannot hear the Fetch.
	c.fetchAt = c.now + c.heartbeat() + part.Instant(c.roster.Rand.Int64N(int64(c.heartbeat())))
	c.fetchedTo = c.commitPrefix()
	c.send(from, message{kind: kindFetch, state: state{deps: c.fetchedTo}})
}

// handleFetch sends the commits after a prefix, or offers the snapshot if some of them are compacted.
func (c *Core) handleFetch(from int, prefix vector) {
	for owner, number := range prefix {
		if next := (instanceID{owner, number + 1}); c.base.floor.has(next) && c.findCommitted(next) == nil {
			c.send(from, message{kind: kindSnapshot, base: c.base, file: c.transfer.Current})
			return
		}
	}
	// The owners take turns, because their instances depend on each other.
	for step, size := uint64(1), 0; step <= maxAhead/2 && size < maxFetchBytes; step++ {
		more := false
		for owner, number := range prefix {
			more = more || number+step < c.rows[owner].top()
			if in := c.findCommitted(instanceID{owner, number + step}); in != nil {
				m := commitOf(in)
				payload := m.encode()
				size += len(payload)
				c.roster.Send(from, payload)
			}
		}
		if !more {
			break
		}
	}
	c.send(from, message{kind: kindFetched, state: state{deps: c.executed}})
}
