package greeting

import (
	"fmt"
	"iter"

	"github.com/coterie-go/coterie"
)

// This file serves the groups that have no leader to draw a Group. The known folders stand for the identity of such a group. A node
// of another group has another folder than the member with its name, and says the same about this node. Only the first meeting
// of two names is unchecked.

// StrangerError is an event: this node knows another folder under a peer's name, and that peer says the same about this node.
type StrangerError struct{ Peer coterie.NodeID }

// Error names the causes and the remedy.
func (s StrangerError) Error() string {
	return fmt.Sprintf("%s belongs to another group: correct the address that leads there, or give each node a folder of this group", s.Peer)
}

// stranger reports whether the peer belongs to another group, so that its verdict means nothing. Suppose that a wrong address joins
// a with the b of another group. Each knows another folder of the other, and both would give up their sound disks.
func (q *peer) stranger() bool {
	return q.disk == OtherDisk && q.ours == OtherDisk && q.said.Disk.lineage() != q.known.Disk.lineage()
}

// Counts reports whether a member belongs to this node's group, as far as its newest greeting shows. The protocol neither sends
// to any other member, nor takes its messages. The next Flush greets such a member again. Counts is true for all other names.
//
// Suppose that a wrong address leads to the b of another group. If b counted before its greeting, or with another folder, the data of
// both groups would mix.
func (g *Gate) Counts(id coterie.NodeID) bool {
	switch q := g.find(id); {
	case q == nil:
		return true
	case q.refused != nil:
		return false
	case q.adopt, q.heard != 0 && !q.disk.Lost():
		return true
	case q.known.Disk == 0 && !g.own.settled: // it may run release 1, which never greets
		return true
	}
	g.Ask(id)
	return false
}

// Member is a copy of the Gate's knowledge of one peer.
type Member struct {
	ID        coterie.NodeID
	Greeting  Greeting // its newest greeting; zero if it has not greeted
	Verdict   Verdict  // the verdict on that greeting
	Refusal   error    // see Peers.Refusal
	Stranger  bool     // see StrangerError
	Answered  bool     // it has this node's newest greeting
	Admitted  bool     // one of its incarnations is Open
	Ungreeted bool     // it speaks but has not greeted, as an older release does
}

// Member returns the state of a peer, and false for any other node.
func (g *Gate) Member(id coterie.NodeID) (Member, bool) {
	if q := g.find(id); q != nil {
		return g.member(q), true
	}
	return Member{}, false
}

// Members yields the state of each peer, in the order of Greet.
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
		ID: q.id, Greeting: q.said, Verdict: s.verdict, Refusal: q.refused, Stranger: q.stranger(),
		Answered: q.answered, Admitted: s.admitted != 0, Ungreeted: s.ungreeted && s.tag == 0,
	}
}

// Revoke ends the admission of a peer's earlier incarnation. The verdict on its newest greeting stays.
func (g *Gate) Revoke(id coterie.NodeID) { g.sender(id).revoke() }

// ForgetGreeting discards the newest greeting of a peer, and keeps its known folder. It is for a Gate with a [Record].
func (g *Gate) ForgetGreeting(id coterie.NodeID) {
	if q := g.find(id); q != nil {
		q.forgetGreeting()
		g.sender(id).forgetGreeting()
		g.expectGate(q)
	}
}

// Stop is an event that ends the host with an error. It is for a node whose protocol cannot recover a lost disk.
type Stop struct{ Err error }
