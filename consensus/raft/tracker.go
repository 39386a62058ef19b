package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// tracker is the leader's volatile state of figure 2: nextIndex and matchIndex of each member. It computes the quorums.
// It has one peer for each member of the configuration, and for each former member that may not know of its removal.
type tracker struct {
	state *state
	all   []*peer
	self  *peer // nil once the leader is not a member
	alone bool  // the leader is a quorum

	begin     uint64 // the index of the first entry of the term
	inherited uint64 // the commit index at the election

	// A round is a number that every append carries and every answer echoes. An answer of a quorum to a round proves
	// that no other leader was elected before the round began (§8).
	round uint64
}

// find returns the peer of that id, nil if there is none.
func (t *tracker) find(id coterie.NodeID) *peer {
	for _, p := range t.all {
		if p.id == id {
			return p
		}
	}
	return nil
}

func (t *tracker) remove(p *peer) {
	t.all = slices.DeleteFunc(t.all, func(q *peer) bool { return q == p })
}

func (t *tracker) beginRound() {
	t.round++
	if t.self != nil {
		t.self.setRound(t.round)
	}
}

// committedOwnEntry reports whether the leader has committed an entry of its term. Only then is its commit index up to date (§8).
//
// Suppose that a commits entry 7 and crashes. Then b leads with entry 7, but with the commit index 6. A read at that index would
// miss an acknowledged write.
func (t *tracker) committedOwnEntry() bool { return t.state.committed >= t.begin }

// rebuild makes the peers the members of the configuration. A new or returned member begins a new membership, see seat.predates.
// rebuild returns the peers that it has dropped or replaced.
func (t *tracker) rebuild() (ended []*peer) {
	old := t.all
	t.all = nil
	for _, m := range t.state.conf.Members {
		t.keepOrAdd(old, m.ID).seat.add(m, false)
	}
	for _, m := range t.state.conf.Outgoing {
		t.keepOrAdd(old, m.ID).seat.add(m, true)
	}
	t.self = t.find(t.state.cfg.ID)
	if t.self != nil {
		t.self.setRound(t.round)
	}
	if !t.state.configCommitted() { // the change may need the former members, if a new one loses its disk
		for _, m := range t.state.committedMembers().Members {
			if t.find(m.ID) == nil && !slices.ContainsFunc(old, func(p *peer) bool { return p.id == m.ID }) {
				old = append(old, t.newPeer(m.ID))
			}
		}
	}
	for _, p := range old {
		switch present := t.find(p.id); {
		case present == nil && p.id != t.state.cfg.ID: // it gets the log until it knows of its removal
			p.seat.leave(t.state.now + 4*t.state.cfg.ElectionTimeout)
			t.all = append(t.all, p)
		case present != p:
			ended = append(ended, p)
		}
	}
	voters := t.state.conf.System().Nodes()
	// A leader that is alone needs no answer for its lease. If another node could be elected, its reads would be stale.
	t.alone = len(voters) == 1 && voters[0] == t.state.cfg.ID
	return ended
}

// keepOrAdd returns the peer of a member during rebuild. A member that returns after its removal gets a new peer, because its old
// matchIndex may stand for a wiped disk. See seat.predates.
func (t *tracker) keepOrAdd(old []*peer, id coterie.NodeID) *peer {
	p := t.find(id)
	// A member of both sides of a joint configuration has one peer. If it were listed twice, it could count twice, and a minority could commit.
	if p != nil {
		return p
	}
	if i := slices.IndexFunc(old, func(p *peer) bool { return p.id == id && !p.seat.leaving }); i >= 0 {
		p = old[i]
		p.seat.vacate()
	} else {
		p = t.newPeer(id)
	}
	t.all = append(t.all, p)
	return p
}

// newPeer begins a membership, with the initial nextIndex and matchIndex of figure 2.
func (t *tracker) newPeer(id coterie.NodeID) *peer {
	return &peer{
		id: id, seat: seat{since: t.state.conf.index}, next: t.state.log.last() + 1,
		inflight:  window{limit: t.state.cfg.MaxInflightBytes},
		presence:  presence{heard: t.state.now},
		logPace:   logPace{goal: t.state.committed, goalRound: t.round + 1},
		applyPace: applyPace{goal: t.state.apply.applied, goalAt: t.state.now, metAt: long},
	}
}

// levels is the value that each peer has reached, as quorumOf counts it.
type levels func(*peer) uint64

func matchOf(p *peer) uint64 { return p.counted(p.match) }
func roundOf(p *peer) uint64 { return p.counted(p.round) }

// counted returns a value of the peer as a quorum sees it. See peerDisk.counts for why a lost disk has none.
func (p *peer) counted(value uint64) uint64 {
	if !p.disk.counts() {
		return 0
	}
	return value
}

// quorumOf returns the highest value that a majority has reached, of both sides while joint (§6). quorum.System.Committed
// is the same rule for any system; this one runs at every answer.
//
// Suppose that a, b and c change to c, d and e. If d and e alone could commit, a and b could elect a leader without that entry.
func (t *tracker) quorumOf(value levels) uint64 {
	level := majorityOf(t.all, value, false)
	if t.state.conf.Joint() {
		level = min(level, majorityOf(t.all, value, true))
	}
	return level
}

// majorityOf returns the highest value that a majority of one side has reached. It sorts the values, highest first.
func majorityOf(peers []*peer, value levels, outgoing bool) uint64 {
	var few [9]uint64
	sorted := few[:0]
	for _, p := range peers {
		// Suppose that the leader a commits an entry with two learners. The voters b and c could elect a leader without that entry.
		if !p.seat.votesOn(outgoing) {
			continue
		}
		v := value(p)
		sorted = append(sorted, v)
		i := len(sorted) - 1
		for ; i > 0 && sorted[i-1] < v; i-- {
			sorted[i] = sorted[i-1]
		}
		sorted[i] = v
	}
	if len(sorted) == 0 {
		return 0
	}
	// More than half have reached this value. With a minority, the other voters could elect a leader without a committed entry.
	return sorted[len(sorted)/2]
}

// absent reports whether a peer has been silent for so long that the leader spends nothing on it.
func (t *tracker) absent(p *peer) bool {
	return p.presence.silence(t.state.now) > 2*t.state.cfg.ElectionTimeout
}

// awaitCommit reports whether a peer has committed entries, and has not been told so.
func (t *tracker) awaitCommit() bool {
	for _, p := range t.all {
		if p != t.self && p.committed < t.state.committed && p.match > p.committed {
			return true
		}
	}
	return false
}

// inStep reports whether all peers have the committed log, and know it. A silent peer is left out: its first answer wakes the group.
func (t *tracker) inStep() bool {
	for _, p := range t.all {
		current := p.match == t.state.committed && p.committed == t.state.committed
		if p != t.self && !p.presence.silent && !current {
			return false
		}
	}
	return true
}
