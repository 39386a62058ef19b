package raft

import "github.com/coterie-go/coterie"

// fit reports whether a peer has answered lately, has the log, and has applied it. This one test decides on promotion, on
// handover, on preferred leaders, and on whether the cluster could work after a change of members.
func (c *Core) fit(p *peer) bool {
	return c.caughtUp(p) && !p.gone && c.now-p.pace.metAt <= 2*c.cfg.ElectionTimeout
}

// caughtUp reports whether a peer has all entries that were committed one round trip ago. Under a steady load it never has
// those that are committed now.
func (c *Core) caughtUp(p *peer) bool {
	return p.mode == replicating && p.lost == 0 && c.now-p.heard <= c.cfg.ElectionTimeout && (p.current || p.match >= c.committed)
}

// measure takes from an answer how far the log and the state machine of a peer are.
func (c *Core) measure(p *peer, m *message) {
	if m.round >= p.goalIn {
		p.current = p.match >= p.goal
		p.goal, p.goalIn = c.committed, c.lead.round+1
	}
	applied := m.index // a witness applies nothing, and a node of release 1 or 2 does not report it
	if m.hint > 0 {
		applied = m.hint - 1
	}
	p.pace.note(c.now, applied, c.applied)
}

// reportApplied returns the hint of an answer that accepts an append: one more than the index that the state machine has
// reached. Nodes of releases 1 and 2 send 0 there, and ignore it.
func (c *Core) reportApplied() uint64 {
	switch {
	case c.witness:
		return 0
	case c.loading:
		return 1
	}
	return c.applied + 1
}

// pace compares the state machine of a peer with the leader's. It counts time, not entries: under load every peer is some
// entries behind.
type pace struct {
	met, goal     uint64  // two indexes of the leader's state machine; the peer has applied met, and not yet goal
	metAt, goalAt instant // when the leader's state machine was at each of them
}

// note takes the indexes that the peer and the leader have applied.
func (p *pace) note(now instant, peer, leader uint64) {
	if peer < p.met {
		p.metAt = long // the peer has restarted, or loads a snapshot
	}
	switch {
	case peer >= leader:
		*p = pace{met: leader, metAt: now, goal: leader, goalAt: now}
	case peer >= p.goal:
		*p = pace{met: p.goal, metAt: p.goalAt, goal: leader, goalAt: now}
	}
}

// furthest returns the other fit voter with the longest log, "" if there is none. Among equal logs the newest answer
// decides.
func (c *Core) furthest() coterie.NodeID {
	var best *peer
	for _, p := range c.lead.peers {
		if p != c.lead.self && p.eligible() && c.fit(p) &&
			(best == nil || p.match > best.match || p.match == best.match && p.heard > best.heard) {
			best = p
		}
	}
	if best == nil {
		return ""
	}
	return best.id
}

// eligible reports whether a peer could be the next leader: a voter of the newest configuration.
func (p *peer) eligible() bool { return p.voter && !p.witness && p.lost == 0 }
