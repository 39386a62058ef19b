package epaxos

import (
	"context"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/replica"
)

// The two entries of a comparison travel as reads in barriers.
//   - A barrier is ordered with every batch. So all replicas have executed the same commands before it, as at an index of a log.
//   - Only its proposer performs a read. So a replica of release 2 skips both entries, and they need no new format.
//
// A query of the application that equals such an entry can cause a needless digest, but no read changes the state.

// CompareStates makes all replicas compare a digest of their state with the digest of this replica, after the same set of
// commands. It finds a state machine that is not deterministic, a replica with another build, and a conflict that
// StateMachine.Conflicts misses. Equal states must give snapshots of equal bytes, whatever the order of commands that commute.
// Each replica pays for one Snapshot of the state machine, whose write function may run beside the function of another snapshot.
//
// Call it on any one replica: a later comparison ends an earlier one. A nil error only says that the comparison has begun. The
// result comes later, in each replica's log and in Metrics.Diverged. A replica logs nothing if it runs release 2, or if a
// snapshot brings it past the comparison.
func (n *Node) CompareStates(ctx context.Context) error {
	if _, err := n.do(ctx, Command{Data: []byte(replica.DigestRequest), Read: true, barrier: true}); err != nil {
		return err
	}
	digest, err := n.applier.Digest(ctx)
	if err == nil {
		_, err = n.do(ctx, Command{Data: digest, Read: true, barrier: true})
	}
	return err
}

// place returns a number that names a command of the instance on all replicas. The log shows it as the index of a comparison.
func (id instanceID) place(command int) uint64 {
	return (id.number*part.MaxMembers+uint64(id.owner))*maxBatchCommands + uint64(command)
}

// diverged is replica.Config.Diverged.
func (a *applier) diverged(uint64, coterie.NodeID) {
	a.owner.post(func(_ time.Time, core *Core) { core.metrics.Diverged++ })
}
