package raft

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
)

// fit reports whether a peer has answered recently, has the log, and has applied it. This one test decides on promotion, on
// handover, on preferred leaders, and on whether the cluster could work after a membership change.
func (t *tracker) fit(p *peer) bool {
	return t.caughtUp(p) && !p.presence.closed && t.state.now-p.applyPace.metAt <= 2*t.state.cfg.ElectionTimeout
}

// caughtUp reports whether a peer has all entries that were committed one round trip ago. Under a steady load it never has
// those that are committed now.
func (t *tracker) caughtUp(p *peer) bool {
	answers := p.mode == replicating && p.presence.silence(t.state.now) <= t.state.cfg.ElectionTimeout
	hasLog := p.logPace.current || p.match >= t.state.committed
	return answers && hasLog && p.disk.counts()
}

// measure takes from an answer how far the log and the state machine of a peer are.
func (t *tracker) measure(p *peer, m *message) {
	p.logPace.note(p.match, m.round, t.state.committed, t.round+1)
	applied := m.matchIndex // a witness applies nothing, and a node of release 1 or 2 does not report it
	if m.hasApplied {
		applied = m.applied
	}
	p.applyPace.note(t.state.now, applied, t.state.apply.applied)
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

// furthest returns the other fit voter with the longest log, "" if there is none. Among equal logs the newest answer decides.
func (t *tracker) furthest() coterie.NodeID {
	var best *peer
	for _, p := range t.all {
		if p == t.self || !p.eligible() || !t.fit(p) {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(p.match, best.match), cmp.Compare(p.presence.heard, best.presence.heard)) > 0 {
			best = p
		}
	}
	if best == nil {
		return ""
	}
	return best.id
}

// eligible reports whether a peer could be the next leader: a voter of the newest configuration.
func (p *peer) eligible() bool { return p.seat.voter && !p.seat.witness && p.disk.counts() }

// feasible returns an error unless the cluster can commit a change. A majority of the next voters must be fit. A joint
// configuration also needs responses from a majority of the current voters. The voters in except do not count.
//
// Suppose that c of a, b and c is down, and the leader a removes b. The change applies at once, and needs c for its commit.
// The leader could neither commit it nor take it back.
func (t *tracker) feasible(next Membership, except ...coterie.NodeID) error {
	voters := next.Voters()
	if down := t.unavailable(voters, except, t.fit); 2*len(down) >= len(voters) {
		return fmt.Errorf("%w: %v do not respond, are lagging or are new witnesses, and the change needs a majority of %v",
			coterie.ErrNoQuorum, down, voters)
	}
	if !t.state.conf.stepTo(next, &t.state.cfg).Joint() {
		return nil
	}
	voters = t.state.conf.Voters()
	if down := t.unavailable(voters, except, t.responds); 2*len(down) >= len(voters) {
		return fmt.Errorf("%w: %v do not respond, and the change needs a majority of the current voters %v", coterie.ErrNoQuorum, down, voters)
	}
	return nil
}

// responds reports whether a peer has responded recently. Its log and its state machine may lag.
func (t *tracker) responds(p *peer) bool {
	return !p.presence.closed && p.presence.silence(t.state.now) <= t.state.cfg.ElectionTimeout
}

// unavailable returns the other voters that fail a test, or are in except.
func (t *tracker) unavailable(voters, except []coterie.NodeID, test func(*peer) bool) (down []coterie.NodeID) {
	for _, id := range voters {
		p := t.find(id)
		up := p != nil && !p.seat.leaving && test(p) && p.presence.atNewAddress() && !slices.Contains(except, id)
		if !up && id != t.state.cfg.ID {
			down = append(down, id)
		}
	}
	return down
}
