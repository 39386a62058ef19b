package replica

import (
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// CallNames holds the names that keep the forwarded calls of two clusters apart. Each payload bears the name of its receiver,
// as the sender knows it. The name 0 is none.
//
// A Core of this library writes the names, and its driver reads them without a wait for the Core's sync.
// The zero value has no name. It is safe for one writer and many readers.
type CallNames struct {
	own    atomic.Uint64
	early  atomic.Uint64
	peers  atomic.Pointer[map[coterie.NodeID]uint64] // the peers whose name may differ from own; a stored map never changes
	leader atomic.Pointer[heardLeader]
}

type heardLeader struct {
	id   coterie.NodeID
	name uint64
}

// SetOwn sets the names of this node. It is cheap enough for each Ready.
// early is the name that followers take from this node's messages while the cluster has no identity; see HearLeader.
func (n *CallNames) SetOwn(name, early uint64) {
	if name != n.own.Load() || early != n.early.Load() {
		n.own.Store(name)
		n.early.Store(early)
	}
}

// SetPeers takes the peers that have names of their own. All other peers share this node's name.
// It takes ownership of the map, which may be nil.
func (n *CallNames) SetPeers(names map[coterie.NodeID]uint64) {
	n.peers.Store(&names)
}

// HearLeader takes the name that a message of the leader shows. It counts while this node has no name of its own.
//
// A node that bootstraps or joins follows a leader before it has the identity of the cluster. Its calls would otherwise have no name,
// and any cluster would serve them.
func (n *CallNames) HearLeader(id coterie.NodeID, name uint64) {
	if n.own.Load() != 0 {
		return
	}
	if last := n.leader.Load(); last == nil || last.id != id || last.name != name {
		n.leader.Store(&heardLeader{id, name})
	}
}

// Cluster returns the name that all members share: the identity of the cluster. It is 0 if the peers have names of their own.
func (n *CallNames) Cluster() uint64 {
	own := n.own.Load()
	if n.peers.Load() != nil {
		return 0
	}
	return own
}

// Of names the receiver of a payload. The name is 0 for a nil CallNames.
func (n *CallNames) Of(peer coterie.NodeID) uint64 {
	if n == nil {
		return 0
	}
	if peers := n.peers.Load(); peers != nil {
		if name, ok := (*peers)[peer]; ok {
			return name
		}
	}
	own := n.own.Load()
	if leader := n.leader.Load(); own == 0 && leader != nil && leader.id == peer {
		return leader.name
	}
	return own
}

// Admits reports whether a payload with a name is for this node.
//
// A nil CallNames belongs to a user's own Core, and admits all. That Core may hide a Core of this library, whose peers send names.
func (n *CallNames) Admits(name uint64, fromLeader bool) bool {
	if n == nil || name == 0 || name == n.early.Load() {
		return true
	}
	own := n.own.Load()
	// A node that joins gets responses before it has the identity. A node that is about to bootstrap must serve no old follower.
	if own == 0 {
		return fromLeader
	}
	return name == own
}
