package greeting

import (
	"math/rand/v2"

	"github.com/coterie-go/coterie"
)

// A bare message has no envelope. A node sends bare messages to a peer whose directory has no identity, or that has sent no handshake.
// An empty node of Raft or Paxos has no identity yet. In release 7, neither has any node of a group whose members have not all met.

// judgeBare returns the verdict on a message without an envelope.
//
// Such a message must not pass under the handshake of a peer that uses envelopes. Suppose that b is Open and is then wiped. The
// empty b knows no peer with a Gate, so its vote has no envelope. That vote could elect a leader without an acknowledged write.
func (g *Gate) judgeBare(s *sender) Verdict {
	hasHandshake := s.tag != 0
	switch {
	case !hasHandshake && g.mayLackGate(s.id):
		return Open
	case hasHandshake && (!s.usesEnvelopes || s.mayOmitEnvelope):
		return s.verdict
	}
	return Unjudged
}

// mayLackGate reports whether a node may count without a handshake, as while its protocol gets a Gate node by node.
// Once the group or the node's directory is known, a node without a handshake may be a wiped member whose handshake was lost.
// Its vote could elect a leader without an acknowledged write.
func (g *Gate) mayLackGate(id coterie.NodeID) bool {
	return g.self.Group == 0 && g.Known(id).Disk == 0
}

// NoteMissingHandshake takes the sender of an admitted message without an envelope. It reports whether that makes the sender Member.NoHandshake.
func (g *Gate) NoteMissingHandshake(id coterie.NodeID) bool {
	return g.sender(id).noteMissingHandshake()
}

func (s *sender) noteMissingHandshake() (news bool) {
	if s.tag != 0 || s.noHandshake {
		return false
	}
	s.noHandshake = true
	return true
}

// Adopt lets a Stale peer count, after the peer has been told the verdict. It is for peers whose loss the protocol handles in
// another way, as Raft does while its log has no identity.
func (g *Gate) Adopt(id coterie.NodeID) {
	s := g.senders.find(id)
	// A Refused peer would vote with other quorums, and a Recovering peer without its proof; see sender.judgeHandshake.
	if s == nil || s.verdict != Stale {
		return
	}
	s.adopt()
	// A directory without an identity would erase the known one, and any older copy would then pass.
	// That copy could vote without acknowledged writes. For another group, see foreign.
	if s.said.Disk != 0 && s.said.Group == g.self.Group {
		g.Peers.Adopt(id)
		g.changed = true
	}
}

func (s *sender) adopt() { s.verdict = Open }

// usesEnvelopes reports whether the sender of a handshake expects envelopes.
// From such a peer, a bare message may be the vote of a wiped disk; see Gate.judgeBare.
func (g *Handshake) usesEnvelopes() bool { return g.Disk != 0 }

// expectEnvelopes lets the first messages to the peer leave in envelopes. The peer's handshake then decides.
func (s *sender) expectEnvelopes() { s.usesEnvelopes = true }

// requireEnvelopes notes that the peer knows the identity of this node's directory.
func (s *sender) requireEnvelopes() { s.mayOmitEnvelope = false }

// expectGate lets the first messages to a known peer leave in envelopes.
func (g *Gate) expectGate(q *peer) {
	if q.known.Disk != 0 {
		g.sender(q.id).expectEnvelopes()
	}
}

// ExpectEnvelopes lets the first messages to all peers leave in envelopes. It is for a protocol whose Cores all read envelopes.
func (g *Gate) ExpectEnvelopes() {
	for _, q := range g.peers {
		g.sender(q.id).expectEnvelopes()
	}
}

// Passing returns the Directory to announce for a data directory without an identity.
// It contains only an incarnation.
func Passing(source rand.Source) Directory { return Directory{Incarnations: []ID{Draw(source)}} }
