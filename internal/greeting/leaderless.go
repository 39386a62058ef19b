package greeting

import (
	"fmt"
	"iter"

	"github.com/coterie-go/coterie"
)

// This file serves the groups that have no leader to generate a Group. The known directories stand for the identity of such a group. A node
// of another group has another directory than the member with its name, and says the same about this node. Only the first meeting
// of two names is unchecked.

// StrangerError is an event: this node knows another directory under a peer's name, and that peer says the same about this node.
type StrangerError struct{ Peer coterie.NodeID }

// Error names the causes and the remedy.
func (s StrangerError) Error() string {
	return fmt.Sprintf("%s belongs to another group: correct the address that leads there, or give each node a directory of this group", s.Peer)
}

// stranger reports whether the peer belongs to another group, so that its verdict means nothing. Suppose that a wrong address joins
// a with the b of another group. Each knows another directory of the other, and both would give up their healthy disks.
func (q *peer) stranger() bool {
	return q.disk == OtherDisk && q.ours == OtherDisk && q.said.Disk.lineage() != q.known.Disk.lineage()
}

// Counts reports whether a member belongs to this node's group, as far as its newest handshake shows. The protocol neither sends
// to any other member, nor takes its messages. The next Flush sends a handshake to such a member again. Counts is true for all other names.
//
// Suppose that a wrong address leads to the b of another group. If b counted before its handshake, or with another directory, the data of
// both groups would mix.
func (g *Gate) Counts(id coterie.NodeID) bool {
	switch q := g.find(id); {
	case q == nil:
		return true
	case q.rejected != nil:
		return false
	case q.adopt, q.heard != 0 && !q.disk.Lost():
		return true
	}
	g.Ask(id)
	return false
}

// Member is a copy of the Gate's knowledge of one peer.
type Member struct {
	ID          coterie.NodeID
	Handshake   Handshake // its newest handshake; zero if it has not sent a handshake
	Verdict     Verdict   // the verdict on that handshake
	Refusal     error     // see Peers.Refusal
	Stranger    bool      // see StrangerError
	Answered    bool      // it has this node's newest handshake
	Admitted    bool      // one of its incarnations is Open
	NoHandshake bool      // it speaks but has not sent a handshake, as a Core without a Gate does
}

// Member returns the state of a peer, and false for any other node.
func (g *Gate) Member(id coterie.NodeID) (Member, bool) {
	if q := g.find(id); q != nil {
		return g.member(q), true
	}
	return Member{}, false
}

// Members yields the state of each peer, in the order of SetPeers.
func (g *Gate) Members() iter.Seq[Member] {
	return func(yield func(Member) bool) {
		for _, q := range g.peers {
			if !yield(g.member(q)) {
				return
			}
		}
	}
}

func (g *Gate) member(q *peer) Member {
	s := g.sender(q.id)
	return Member{
		ID: q.id, Handshake: q.said, Verdict: s.verdict, Refusal: q.rejected, Stranger: q.stranger(),
		Answered: q.answered, Admitted: s.admitted != 0, NoHandshake: s.noHandshake && s.tag == 0,
	}
}

// Revoke ends the admission of a peer's earlier incarnation. The verdict on its newest handshake stays.
func (g *Gate) Revoke(id coterie.NodeID) { g.sender(id).revoke() }

// ForgetHandshake discards the newest handshake of a peer, and keeps its known directory. It is for a Gate with a [Record].
func (g *Gate) ForgetHandshake(id coterie.NodeID) {
	if q := g.find(id); q != nil {
		q.forgetHandshake()
		g.sender(id).forgetHandshake()
		g.expectGate(q)
	}
}

// Stop is an event that ends the host with an error. It is for a node whose protocol cannot recover a lost disk.
type Stop struct{ Err error }
