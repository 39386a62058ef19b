package replica

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Current is the setting of a Node after release 3. It joins fragments, and in Raft and Paxos it knows [GapEntry].
// Its limit is the release, except that release 5 announces 4.
var Current = greeting.Least("coterie.release", laneRelease)

// laneRelease is the first release that reads forwarded calls on the transport of the Core.
const laneRelease = 6

// IsCurrent reports whether a peer has announced [Current].
//
// A peer without it would stop at a [GapEntry].
func IsCurrent(peers *greeting.Peers, id coterie.NodeID) bool {
	g, _ := peers.Find(id)
	return slices.ContainsFunc(g.Settings, func(s greeting.Setting) bool { return s.Name == Current.Name })
}

// Outdated is an event: it describes the members of earlier releases. A Core emits it whenever they may have changed.
type Outdated struct {
	Peer       coterie.NodeID // a member that lacks Current, or ""
	DropsCalls bool           // a member is known to drop forwarded calls on the transport of the Core
}

// FindOutdated takes whether all members send a handshake, which release 1 does not. If they do, a silent member is only down.
//
// Suppose that a silent member of release 1 passed for current. It would get fragments that it cannot join, and limits that it ignores.
// It could then reject a write that the others accept.
func FindOutdated(peers *greeting.Peers, allSendHandshakes bool) Outdated {
	for _, id := range peers.Without(Current.Name) {
		if _, hasHandshake := peers.Find(id); hasHandshake || !allSendHandshakes {
			return Outdated{Peer: id, DropsCalls: true}
		}
	}
	return Outdated{DropsCalls: peers.Least(Current.Name) < laneRelease}
}
