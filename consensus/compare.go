package consensus

import (
	"context"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// Diverged is an event for Config.Event: after [Driver.CompareStates] at the node Peer, the state of this node differs from
// the state of Peer.
type Diverged struct {
	Index uint64 // the index of the entry at which the states were compared
	Peer  coterie.NodeID
}

// Matched is like [Diverged], but reports that the state of this node equals the state of Peer.
type Matched Diverged

// comparer is the Core of a Byzantine group. It compares the digests of snapshots, because no single replica may be believed.
type comparer interface {
	CompareStates(now time.Time)
}

// CompareStates makes all replicas compare a digest of their state at one log index. It detects a nondeterministic state
// machine, or a replica with a different build. Equal states must produce identical snapshots. Each replica takes one Snapshot
// of the state machine, whose write function may run concurrently with another snapshot's.
//
// The result comes later, in the logs and in Metrics.Diverged. A nil error only says that the comparison has begun.
//   - If the nodes trust each other, call it on the leader. Each replica logs whether its state equals the leader's. A replica
//     logs nothing if a snapshot brings it past the index.
//   - In a Byzantine group, call it on any replica. That replica fills the log up to the next snapshot, which costs up to
//     Config.SnapshotBytes of the protocol. Each replica then names the replicas that differ from f+1 others.
func (d *driver) CompareStates(ctx context.Context) error {
	// A Byzantine replica must not believe one digest. A faulty proposer could make all correct replicas report a wrong state.
	if d.comparer != nil {
		return d.do(ctx, func(now time.Time, _ Core) { d.comparer.CompareStates(now) })
	}
	if _, err := d.propose(ctx, skippedEnvelope([]byte(replica.DigestRequest))); err != nil {
		return err
	}
	digest, err := d.run.Digest(ctx)
	if err == nil {
		_, err = d.propose(ctx, skippedEnvelope(digest))
	}
	return err
}

// skippedEnvelope returns the envelope of an entry that no release gives to the state machine: it belongs to the session 0,
// which is never open.
//
// With a new kind, a replica of an earlier release would stop at the entry. As a plain command, it would reach that state machine.
func skippedEnvelope(body []byte) *envelope {
	return &envelope{kind: kindSession, tag: Tag{Seq: 1, Low: 1}, body: body}
}

// skipped reports whether the entry is the driver's own. A caller's command that passed for such an entry would never be applied.
func (e *envelope) skipped() bool { return e.kind == kindSession && e.tag.Session == 0 }

func (d *driver) diverged(index uint64, peer coterie.NodeID) { d.show(Diverged{index, peer}) }

func (d *driver) matched(index uint64, peer coterie.NodeID) { d.show(Matched{index, peer}) }

// show gives Config.Event an event of the applying goroutine.
func (d *driver) show(event any) {
	if d.cfg.Event != nil {
		_ = d.host.Post(func(now time.Time, _ Core) { d.cfg.Event(now, event) }) // fails only after the host has stopped
	}
}
