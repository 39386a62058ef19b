package consensus

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/seam"
)

// Owner declares what the code that runs a Core can do, beyond the duties that [Core] lists. No field switches a rule of the
// protocol. A [Driver] and an [Inline] declare themselves. A loop of your own needs no Owner.
type Owner struct {
	// Snapshots says that the owner takes a snapshot at each SnapshotDue. The Core then bounds the log in
	// its memory by itself.
	Snapshots bool
	// Gap is the first command after a recovery from a lost quorum, or nil. With it the owner skips the
	// revisions and fencing tokens that the lost nodes may have given out.
	Gap []byte
	// Forwards says that the owner serves forwarded calls on the Core's transport, and joins their
	// fragments. The Core announces that, and rejects a peer whose owner does not.
	Forwards bool
	// Batches says that the owner needs no Appended. It gets one event for each batch instead.
	Batches bool
}

// Owned is an optional interface of a Core. Raft and Paxos implement it.
//
// A wrapper that holds such a Core in a named field needs the method Unwrap() consensus.Core. [Start] rejects it otherwise.
type Owned interface {
	// Attach tells the Core of its owner. Call it at most once. With Forwards it must precede the first Tick.
	Attach(Owner) *Shared
}

// Shared holds the facts that a Driver reads between the steps of a Core, such as the identity of its cluster.
// Other owners ignore it.
type Shared = replica.Facts

// attach declares a Driver or an Inline to a core. It returns nil for a user's own core.
func (c Config) attach(core Core) *Shared {
	owned, ok := optional[Owned](core)
	if !ok {
		return nil
	}
	return owned.Attach(Owner{
		Snapshots: c.SnapshotBytes >= 0 || c.SnapshotEntries > 0, Gap: replica.GapEntry(c.StateMachine),
		Forwards: c.builtin, Batches: c.builtin,
	})
}

// checkWrapper rejects a core that hides Attach by accident. Its node would serve the forwarded calls of another cluster.
func checkWrapper(core coterie.Core) error {
	if seam.CheckVisible(core, seam.Method[Owned]("Attach")) == nil {
		return nil
	}
	// The error of package seam would advise the result coterie.Core, with which the simulator passes the wrapper by.
	return fmt.Errorf("consensus: %T hides the method Attach of the Core that it holds; give it the method Unwrap() consensus.Core", core)
}

// optional finds an optional method of a core. The Unwrap of a wrapper may return a coterie.Core, as in the simulator.
func optional[T any](core coterie.Core) (T, bool) { return coterie.As[T](core) }
