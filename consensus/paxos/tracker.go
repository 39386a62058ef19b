package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// peer is a leader's state for one member, itself included.
type peer struct {
	id    coterie.NodeID
	round uint64 // the newest of the leader's rounds that the member has answered
	knows uint64 // the member knows that all slots through this slot are chosen
}

// tracker is a leader's contact with the members of the configurations in force.
//
// A round is a number that every Accept carries and every answer echoes. No peer's round exceeds the leader's round.
type tracker struct {
	state   *state
	ballot  Ballot // the ballot that this node leads
	peers   []*peer
	self    *peer // nil if the leader is not a member
	alone   bool  // the leader is a quorum
	round   uint64
	contact part.Contact // the leader's contact with a phase 2 quorum

	addressDue   instant // when to look for silent peers again
	addressRound uint64  // the round at the last look
}

func (t *tracker) find(id coterie.NodeID) *peer {
	for _, p := range t.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}

// roundOf returns the newest round that a member has answered.
// Too high a round would confirm a stale read, see leadership.read.
func (t *tracker) roundOf(id coterie.NodeID) uint64 {
	if p := t.find(id); p != nil {
		return p.round
	}
	return 0
}

// knows returns the slot through which a member knows all slots to be chosen.
// With too high a slot, Reconfigure could return while only the former members hold the chosen values; see finishChange.
func (t *tracker) knows(id coterie.NodeID) uint64 {
	switch p := t.find(id); p {
	case nil:
		return 0
	case t.self:
		return t.state.chosen
	default:
		return p.knows
	}
}

// rebuildPeers makes the leader's peers the members of the configurations in force.
func (t *tracker) rebuildPeers() {
	old := t.peers
	t.peers = nil
	t.self = nil
	for _, id := range t.state.memberIDs() {
		p := &peer{id: id}
		for _, o := range old {
			if o.id == id {
				p = o
			}
		}
		t.peers = append(t.peers, p)
		if id == t.state.cfg.ID {
			t.self = p
			p.round = t.round
		}
	}
	t.alone = true
	for _, conf := range t.state.active() {
		// A lone leader needs no lease. If any configuration could elect without it, its reads could miss the writes of another leader.
		t.alone = t.alone && conf.accepts.Len() > 0 && conf.accepts.IsQuorum(conf.accepts.Set(t.state.cfg.ID))
	}
	t.extend()
}

func (t *tracker) toPeers(payload []byte) {
	for _, p := range t.peers {
		if p != t.self {
			t.state.out.SendEarly(p.id, payload)
		}
	}
}

func (t *tracker) newRound() {
	t.round++
	if t.self != nil {
		t.self.round = t.round
	}
	t.contact.Began(t.round, t.state.now, t.state.cfg.ElectionTimeout)
}

// hear takes the answer of a member, and reports whether it echoes a newer round.
func (t *tracker) hear(from coterie.NodeID, round, chosen uint64) bool {
	p := t.find(from)
	if p == nil {
		return false
	}
	p.knows = max(p.knows, chosen)
	// A round that has not begun would confirm later reads in advance, and they could be stale; see leadership.read.
	if round <= p.round || round > t.round {
		return false
	}
	p.round = round
	return true
}

// confirmRound notes the newest round that a phase 2 quorum has answered. When that round began, no phase 1 quorum had
// promised a higher ballot to another node, because the two quorums would meet.
func (t *tracker) confirmRound() (newer bool) {
	round := t.round
	for _, conf := range t.state.active() {
		// Each configuration must answer. The new members could elect a leader and commit a write while the former
		// members confirm a read.
		round = min(round, conf.accepts.Committed(t.roundOf))
	}
	newer = t.contact.Confirm(round)
	if newer {
		t.state.noteWorkingLeader()
		t.extend()
	}
	return newer
}

// extend sets when the leader must resign, from its last contact with a quorum.
func (t *tracker) extend() {
	if t.alone {
		t.contact.Until = never
	} else {
		t.contact.Extend(t.state.now, t.state.cfg.ElectionTimeout)
	}
}

// lostQuorum reports whether the leader must resign.
//
// Suppose that the heartbeats of a arrive, but no answer does. Then a commits nothing, and its heartbeats keep all others from leading.
func (t *tracker) lostQuorum() bool { return t.state.now >= t.contact.Until }

// leased reports whether no other node can lead yet: a phase 2 quorum has promised so, each for its own election timeout.
//
// Suppose that a is cut off, and these promises end. Then b is elected and commits a write. A read from the state of a would miss it.
func (t *tracker) leased() bool {
	// Every phase 1 quorum contains a lone leader, so no other node can commit a write without its knowledge.
	if t.alone {
		return true
	}
	lease := t.state.outer.leaseTime()
	return lease > 0 && t.contact.Leased(t.state.now, lease, t.state.cfg.ClockDrift)
}

// endLease gives up the lease after a membership change.
//
// Suppose that a has its lease from b, and that d and e join in the place of b and c. They owe a nothing, and may elect d at once.
func (t *tracker) endLease() { t.contact.At = long }

// tellAddress sends the leader's address to the peers that have answered no round for an election timeout. Such a peer
// may have missed the addition or the move of this node. It could then neither answer nor ask for the log. The message is a
// piece of a snapshot without bytes, which releases 1 and 2 ignore.
func (t *tracker) tellAddress() {
	if t.state.now < t.addressDue {
		return
	}
	if m, ok := t.state.ownAddress(t.ballot); ok {
		for _, p := range t.peers {
			if p != t.self && p.round <= t.addressRound {
				t.state.net.send(p.id, &m)
			}
		}
	}
	t.addressDue = t.state.now + t.state.cfg.ElectionTimeout
	t.addressRound = t.round
}
