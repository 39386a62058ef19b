package raft

import "github.com/coterie-go/coterie"

// fit reports whether a peer has answered lately, has the log, and has applied it. This one test decides on promotion, on
// handover, on preferred leaders, and on whether the cluster could work after a change of members.
func (c *Core) fit(p *peer) bool {
	return c.caughtUp(p) && !p.presence.closed && c.now-p.applyPace.metAt <= 2*c.cfg.ElectionTimeout
}

// caughtUp reports whether a peer has all entries that were committed one round trip ago. Under a steady load it never has
// those that are committed now.
func (c *Core) caughtUp(p *peer) bool {
	return p.mode == replicating && p.disk.lost == 0 && p.presence.silence(c.now) <= c.cfg.ElectionTimeout &&
		(p.logPace.current || p.match >= c.committed)
}

// measure takes from an answer how far the log and the state machine of a peer are.
func (c *Core) measure(p *peer, m *message) {
	p.logPace.note(p.match, m.round, c.committed, c.lead.round+1)
	applied := m.index // a witness applies nothing, and a node of release 1 or 2 does not report it
	if m.hint > 0 {
		applied = m.hint - 1
	}
	p.loading = m.hint == 1
	p.applyPace.note(c.now, applied, c.apply.applied)
}

// reportApplied returns the hint of an answer that accepts an append: one more than the index that the state machine has
// reached. Nodes of releases 1 and 2 send 0 there, and ignore it.
func (c *Core) reportApplied() uint64 {
	switch {
	case c.witness:
		return 0
	case c.apply.loading:
		return 1
	}
	return c.apply.applied + 1
}

// logPace compares the log of a peer with the leader's commit index of one round trip before.
type logPace struct {
	goal      uint64 // the leader's commit index just before goalRound began
	goalRound uint64
	current   bool // the peer had reached the previous goal when it answered the round of that goal
}

// note takes the match index of the peer from its answer to a round, and sets the next goal if that round was awaited.
func (p *logPace) note(match, round, committed, nextRound uint64) {
	if round >= p.goalRound {
		*p = logPace{goal: committed, goalRound: nextRound, current: match >= p.goal}
	}
}

// applyPace compares the state machine of a peer with the leader's. It counts time, not entries: under load every peer is some
// entries behind.
type applyPace struct {
	met, goal     uint64  // two indexes of the leader's state machine; the peer has applied met, and not yet goal
	metAt, goalAt instant // when the leader's state machine was at each of them
}

// note takes the indexes that the peer and the leader have applied.
func (p *applyPace) note(now instant, peer, leader uint64) {
	if peer < p.met {
		p.metAt = long // the peer has restarted, or loads a snapshot
	}
	switch {
	case peer >= leader:
		*p = applyPace{met: leader, metAt: now, goal: leader, goalAt: now}
	case peer >= p.goal:
		*p = applyPace{met: p.goal, metAt: p.goalAt, goal: leader, goalAt: now}
	}
}

// furthest returns the other fit voter with the longest log, "" if there is none. Among equal logs the newest answer
// decides.
func (c *Core) furthest() coterie.NodeID {
	var best *peer
	for _, p := range c.lead.peers {
		if p != c.lead.self && p.eligible() && c.fit(p) &&
			(best == nil || p.match > best.match || p.match == best.match && p.presence.heard > best.presence.heard) {
			best = p
		}
	}
	if best == nil {
		return ""
	}
	return best.id
}

// eligible reports whether a peer could be the next leader: a voter of the newest configuration.
func (p *peer) eligible() bool { return p.seat.voter && !p.seat.witness && p.disk.lost == 0 }
