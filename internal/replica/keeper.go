package replica

import (
	"time"

	"github.com/coterie-go/coterie"
)

// keeper decides when a snapshot is taken, and whether it is a stub. It does no I/O, and belongs to the applying goroutine.
//
// Invariant: at most one snapshot is between begin and written.
type keeper struct {
	after    timer
	attested bool // the replicas attest each other's snapshots
	stubs    bool // the application is durable, so a snapshot is a stub unless a peer needs the state

	catalog catalog
	offer   offer

	serial    uint64 // the serial number in the last name
	writing   bool   // a snapshot is being written
	pending   bool   // a snapshot is due whatever the length of the log
	peerWaits bool   // a peer needs a whole snapshot; only with stubs

	retry  pause // after a failure
	repair pause // after a replacement of a damaged file: the Core may reject it, or the disk may damage it too
	shrink pause // after a stub that only replaces a whole snapshot: the Core may reject it
}

// timer calls f later on the applying goroutine. The Applier then asks the keeper again.
type timer func(d time.Duration, f func())

// demand notes that the Core has asked for a snapshot. Call begin next.
func (k *keeper) demand() {
	if !k.writing {
		k.pending = true
	}
}

// begin reports whether a snapshot at the index is to be written now. The caller then saves the state, and calls written.
// If the user has asked for the snapshot, it waits for no pause and no peer.
func (k *keeper) begin(index uint64, logGrown, asked bool) bool {
	if k.writing {
		return false
	}
	due := asked
	switch {
	case asked, k.offer.blocksStubs():
	case logGrown, k.pending:
		due = true
	case k.canShrink(index):
		due = true
		k.shrink.reset()
		k.shrink.start(k.after)
	}
	newest := k.catalog.newest()
	if !due && !newest.repairDue {
		return false
	}
	if k.catalog.covers(index) {
		k.pending = false
		return false
	}
	onlyRepairs := !due || index == newest.index
	if !asked && k.backsOff(onlyRepairs) {
		return false
	}
	if onlyRepairs {
		k.repair.start(k.after)
	} else {
		k.repair.reset()
	}
	k.catalog.successorBegun()
	k.writing = true
	k.pending = false
	return true
}

// backsOff reports whether a snapshot must wait for the end of a pause.
//
// Suppose that the disk is full, or damages each file. Each snapshot would cause the next one at once, and the node would copy
// its state without end.
func (k *keeper) backsOff(onlyRepairs bool) bool {
	if k.retry.running {
		return true
	}
	return onlyRepairs && k.repair.running
}

// canShrink reports whether a stub can replace a whole snapshot, to free the disk.
func (k *keeper) canShrink(index uint64) bool {
	if !k.stubs || k.catalog.empty() || k.shrink.running {
		return false
	}
	newest := k.catalog.newest()
	return !IsStub(newest.name) && index > newest.index
}

// writesStub reports whether the snapshot that begins is a stub.
//
// After a failure, a long log goes before a waiting peer. Suppose that a whole snapshot does not fit the disk, and the peer keeps
// asking. Without a stub in between, the log would never be compacted, and would fill the disk.
func (k *keeper) writesStub(logGrown bool) bool {
	switch {
	// Without a database only the snapshot has the state. After a stub, the Core would compact the only copy of the writes.
	case !k.stubs:
		return false
	case k.peerWaits:
		return logGrown && k.retry.used()
	}
	return true
}

// newName returns a name that no kept snapshot has, even if an earlier run had the same incarnation.
//
// Otherwise the new file would replace the snapshot that the journal names, and would be removed when the Core supersedes that name.
func (k *keeper) newName(prefix string, node coterie.NodeID, index, incarnation uint64) string {
	for {
		k.serial++
		name := prefix + SnapshotName(node, index, incarnation, k.serial)
		if k.catalog.find(name) < 0 {
			return name
		}
	}
}

// written takes the result of saving a snapshot, and reports whether the Core must get it.
func (k *keeper) written(name string, index uint64, err error) (compact bool) {
	k.writing = false
	// If the Core compacted its log for a file that is not durable, a restart would find neither the entries nor their state.
	if err != nil {
		k.pending = true
		k.peerWaits = false // a peer that still waits asks again
		k.retry.start(k.after)
		return false
	}
	k.retry.reset()
	// The catalog would take the older file for the newest, and would no longer protect the installed one; see catalog.mayBeOnlyCopy.
	if k.catalog.covers(index) { // a newer snapshot was installed meanwhile
		k.catalog.remove(name)
		return false
	}
	if k.peerWaits && !IsStub(name) {
		k.peerWaits = false
		k.offer.open(k.after)
	}
	k.catalog.add(name, index)
	return true
}

// installed notes that the state now comes from a snapshot.
func (k *keeper) installed(name string, index uint64) {
	k.catalog.install(name, index)
	k.peerWaits = false
	k.offer.close()
}

// unreadable notes that a chunk of a file could not be read. Call begin next.
func (k *keeper) unreadable(name string) {
	newest := k.catalog.markDamaged(name, k.repairsUnasked())
	if newest && k.stubs {
		k.peerWaits = true
	}
}

// repairsUnasked reports whether a damaged file is replaced without a request of the Core.
//
// Suppose that a Byzantine replica began a repair at index 7, and that its Core asks for the group's snapshot at 8.
// The replica would still be writing, and would miss the only snapshot that the others attest.
func (k *keeper) repairsUnasked() bool { return !k.attested }

// pause is an exponential backoff.
type pause struct {
	length  time.Duration // the last wait; 0 after reset
	running bool
}

const (
	firstSnapshotPause   = time.Second
	longestSnapshotPause = 30 * time.Second
)

func (p *pause) start(after timer) {
	if p.running {
		return
	}
	p.length = min(max(2*p.length, firstSnapshotPause), longestSnapshotPause)
	p.running = true
	after(p.length, func() { p.running = false })
}

// reset makes the next wait the shortest. A running wait goes on.
func (p *pause) reset() { p.length = 0 }

// used reports whether a wait has begun since the last reset.
func (p *pause) used() bool { return p.length > 0 }
