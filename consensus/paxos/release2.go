package paxos

import "github.com/coterie-go/coterie"

// A node of release 2 greets, but has no gate. It never names the proof that lets a new disk count.

// provesDiskByPoll reports whether an unsure nominee will prove its disk by a poll of Reconfigure.
func (i *identity) provesDiskByPoll(id coterie.NodeID) bool {
	g, _ := i.peers.Find(id)
	return g.Gated()
}

// forgetFoldersOfRelease2 forgets the folders of the members at a received snapshot, while one of them may run release 2.
// The snapshot may hide that such a node was removed, and added again with another disk.
func (i *identity) forgetFoldersOfRelease2() {
	// Once all members name their proofs, the folders stay. A wiped member would otherwise pass for a first disk, and
	// its votes would count.
	if !i.folder.memory.Settled {
		i.peers.Greet()
	}
}
