package greeting

import (
	"math/rand/v2"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// judgeBare returns the verdict on a message without an envelope.
//
// Such a message must not pass under the handshake of a peer that uses envelopes. Suppose that b is Open and is then wiped. The
// empty b knows no peer with a Gate, so its vote has no envelope. That vote could elect a leader without an acknowledged write.
func (g *Gate) judgeBare(s *sender) Verdict {
	hasHandshake := s.tag != 0
	switch {
	case !hasHandshake && g.mayRunRelease1(s.id):
		return Open
	case hasHandshake && (!s.usesEnvelopes() || s.mayOmitEnvelope):
		return s.verdict
	}
	return Unjudged
}

// mayRunRelease1 reports whether a node may count without a handshake. Release 1 cannot read the identity of a group or a directory.
// So once either exists, a node without a handshake may be a wiped member whose handshake was lost.
// Its vote could elect a leader without an acknowledged write.
func (g *Gate) mayRunRelease1(id coterie.NodeID) bool {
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
// another way, such as nodes of release 2.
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

// Settle finds out whether all members have a Gate. From then on no node goes back to an earlier release, and the Memory is
// Settled. It asks the members twice, because one of them may have gone back since it sent a handshake.
//
// Call it from time to time on a node that knows the current members. The other nodes learn the result from its handshake.
//
// Suppose that b sends a handshake, and is then downgraded. If a settled before b has answered again, a would save a record that bars its own
// downgrade. A rejected handshake may come from another node than the member.
func (g *Gate) Settle() {
	if g.own.settled {
		return
	}
	for _, q := range g.peers {
		if !q.said.Has(Gates) || q.rejected != nil {
			g.renewed = false
			return
		}
		if q.renewing {
			return
		}
	}
	if !g.renewed {
		g.renewed = true
		g.Renew()
		return
	}
	g.settle()
}

// settledPeers returns the number of peers that claim to be Settled.
func (g *Gate) settledPeers() (n int) {
	for _, q := range g.peers {
		if statusOf(&q.said).settled {
			n++
		}
	}
	return n
}

func (g *Gate) settle() {
	g.own.settled = true
	g.changed = true
	g.announce()
}

// Settled is Memory.Settled.
func (g *Gate) Settled() bool { return g.own.settled }

// AssumeSettled settles the Gate without asking. The next Say announces that.
func (g *Gate) AssumeSettled() { g.own.settled = true }

// attestsSettled reports whether a peer's handshake shows that all members of this node have a Gate.
//
// Suppose that a lists only b, while b also lists c, which runs an older release. If b believed a, then b would save a record that
// bars its own downgrade. A Byzantine peer could cause the same by a false claim.
func (g *Gate) attestsSettled(said *Handshake) bool {
	if said.Group != g.self.Group || !statusOf(said).settled {
		return false
	}
	return g.sameMembers(said) && g.settledPeers() > g.cfg.Faulty
}

const membersName = "coterie.members"

// MembersSetting announces a checksum of the members, for a protocol whose nodes may list different ones. The Gate then learns
// that it is Settled only from peers with the same members.
func MembersSetting(self coterie.NodeID, members []coterie.NodeID) Setting {
	var b []byte
	for _, id := range slices.Compact(slices.Sorted(slices.Values(append(slices.Clip(members), self)))) {
		b = wire.AppendString(b, id)
	}
	return Setting{Name: membersName, Limit: xxhash.Sum64(b)}
}

// sameMembers reports whether a peer has this node's members, or neither node announces any.
// A peer with other members may overlook an older release, and its word would bar a downgrade; see attestsSettled.
func (g *Gate) sameMembers(theirs *Handshake) bool {
	ours, _ := find(g.settings, membersName)
	s, _ := find(theirs.Settings, membersName)
	return s == ours
}

// usesEnvelopes reports whether the peer expects envelopes. A node whose directory has no identity may go back to release 1 without a word.
// From any other peer with a Gate, a bare message may be the vote of a wiped disk; see Gate.judgeBare.
func (s *sender) usesEnvelopes() bool { return s.gated && s.said.Disk != 0 }

// expectEnvelopes assumes that the peer has a Gate and runs on a disk, until it sends a handshake.
func (s *sender) expectEnvelopes(disk ID) {
	s.gated = true
	s.said.Disk = disk
}

// requireEnvelopes notes that the peer knows the identity of this node's directory.
func (s *sender) requireEnvelopes() { s.mayOmitEnvelope = false }

// expectGate lets the first messages to a known peer leave in envelopes. It is right if only nodes with a Gate ever named a directory.
func (g *Gate) expectGate(q *peer) {
	if q.known.Disk != 0 {
		g.sender(q.id).expectEnvelopes(q.known.Disk)
	}
}

// ExpectEnvelopes lets the first messages to all peers leave in envelopes. It is for a protocol whose Cores all read envelopes.
func (g *Gate) ExpectEnvelopes() {
	for _, q := range g.peers {
		g.sender(q.id).expectEnvelopes(max(q.known.Disk, 1))
	}
}

// Passing returns the Directory to announce for a data directory without an identity, as long as the node may not save one.
// It contains only an incarnation.
func Passing(source rand.Source) Directory { return Directory{Incarnations: []ID{Draw(source)}} }

// Resume is [Directory.Start] after the replay, for a protocol with a release that stores no Directory. It reports whether the caller must
// save the Directory. A directory without an identity becomes [Passing], because its record would bar a downgrade.
func (f *Directory) Resume(source rand.Source) (save bool) {
	if f.Disk == 0 {
		*f = Passing(source)
		return false
	}
	f.Start(source)
	return true
}
