package consensus

import (
	"context"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// Diverged is an event for Config.Event: the state or the results of this node differ from Peer's. States are compared after
// [Driver.CompareStates] at Peer. Results are compared all the time; see "Replicas that differ" in the package comment.
type Diverged struct {
	Index   uint64 // the index of the entry at which the states were compared, or of the last compared result
	Peer    coterie.NodeID
	Results bool // only results were compared; Peer is this node itself if its replay differs from its earlier run
}

// Matched is like [Diverged], but reports that the state of this node equals the state of Peer.
type Matched Diverged

// comparer is the Core of a Byzantine group. It compares the digests of snapshots, because no single replica may be believed.
type comparer interface {
	CompareStates(now time.Time)
}

// joinComparisons makes the replica compare its state and its results with the leader's, unless the group is Byzantine.
func (d *driver) joinComparisons() {
	if d.comparer != nil {
		return
	}
	d.run.machine.compareBy(d.run.Applier)
	// A user's own core may tolerate faulty leaders. Such a leader could stop the replicas by a false checksum.
	if d.shared != nil && !d.run.machine.app.Byzantine {
		d.run.Audit(d.proposeClaim)
	}
}

// proposeClaim logs the checksums of this leader. Nobody waits for the outcome, because the runtime repeats a lost claim.
func (d *driver) proposeClaim(entry []byte) {
	_, first, err := d.intake.propose(skippedEnvelope(entry), new(waiter), false)
	if first && err == nil {
		d.postDrain()
	}
}

// CompareStates makes all replicas compare a digest of their state at one log index. It also finds a difference that no
// result has shown. Equal states must produce identical snapshots. Each replica takes one Snapshot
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

// skippedEnvelope returns the envelope of an entry that no replica gives to the state machine: it belongs to the session 0,
// which is never open.
//
// With a new kind, a replica of release 7 would stop at the entry. As a plain command, it would reach that state machine.
func skippedEnvelope(body []byte) *envelope {
	return &envelope{kind: kindSession, tag: Tag{Seq: 1, Low: 1}, body: body}
}

// skipped reports whether the entry is the driver's own. A caller's command that passed for such an entry would never be applied.
func (e *envelope) skipped() bool { return e.kind == kindSession && e.tag.Session == 0 }

func (d *driver) diverged(index uint64, peer coterie.NodeID) {
	d.show(Diverged{Index: index, Peer: peer})
}

func (d *driver) resultsDiffer(index uint64, peer coterie.NodeID) {
	d.show(Diverged{Index: index, Peer: peer, Results: true})
}

func (d *driver) matched(index uint64, peer coterie.NodeID) {
	d.show(Matched{Index: index, Peer: peer})
}

// show gives Config.Event an event of the applying goroutine.
func (d *driver) show(event any) {
	_ = d.host.Post(func(now time.Time, _ Core) { d.publish(now, event) }) // fails only after the host has stopped
}
