package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// A node of release 2 sends handshakes, but has no gate. It never names the proof that lets a new disk count.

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

// appendRelease2Tail ends the record of a folder whose memory is not settled. It omits the proofs and the quorums.
// Release 2 cannot read the longer layout, so an earlier use would bar a downgrade.
func (f *folder) appendRelease2Tail(b []byte) []byte { return f.memory.AppendFolders(b) }

// readRelease2Tail reads the output of appendRelease2Tail.
func (f *folder) readRelease2Tail(r *wire.Reader) { f.memory = greeting.ReadFolders(r) }
