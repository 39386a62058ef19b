package epaxos

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// The two entries of Node.CompareStates travel as reads in barriers.
//   - A barrier is ordered with every batch. All replicas have therefore executed the same commands before it, as at an
//     index of a log.
//   - Only its proposer performs a read. So both entries need no format of their own.
//
// A query of the application that equals such an entry can cause a needless digest, but no read changes the state.

// place returns a number that names a command of the instance on all replicas. The log shows it as the index of a comparison.
func (id instanceID) place(command int) uint64 {
	return (id.number*part.MaxMembers+uint64(id.owner))*maxBatchCommands + uint64(command)
}

// diverged is replica.Config.Diverged.
func (a *applier) diverged(uint64, coterie.NodeID) {
	a.owner.post(func(_ time.Time, core *Core) { core.metrics.Diverged++ })
}
