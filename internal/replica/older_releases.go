package replica

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Current is the setting of a Node after release 3. It joins fragments, and in Raft and Paxos it knows [GapEntry].
var Current = greeting.Least("coterie.release", 4)

// IsCurrent reports whether a peer has announced [Current].
//
// A peer without it would stop at a [GapEntry].
func IsCurrent(peers *greeting.Peers, id coterie.NodeID) bool {
	g, _ := peers.Find(id)
	return slices.ContainsFunc(g.Settings, func(s greeting.Setting) bool { return s.Name == Current.Name })
}

// Outdated is an event: it names a member that lacks [Current], or none. A Core emits it whenever that may have changed.
type Outdated struct{ Peer coterie.NodeID }

// FindOutdated takes whether all members send a handshake, which release 1 does not. If they do, a silent member is only down.
//
// Suppose that a silent member of release 1 passed for current. It would get fragments that it cannot join, and limits that it ignores.
// It could then reject a write that the others accept.
func FindOutdated(peers *greeting.Peers, allSendHandshakes bool) Outdated {
	for _, id := range peers.Without(Current.Name) {
		if _, hasHandshake := peers.Find(id); hasHandshake || !allSendHandshakes {
			return Outdated{id}
		}
	}
	return Outdated{}
}
