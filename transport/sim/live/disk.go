package live

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	storage "github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/transport/sim"
)

// Journal wraps the journal of the node whose transport was wrapped last. If the Faults has one node, the order does not matter.
// If several nodes start concurrently, or in another order, use [Faults.JournalOf].
func (f *Faults) Journal(below coterie.Journal) coterie.Journal {
	return f.JournalOf(f.impliedNode("Journal"), below)
}

// JournalOf wraps the journal of a node. Closing the result closes the wrapped journal.
// On a full disk, Append writes nothing and returns [sim.ErrFull]. Every later Append fails too, so a restart needs a new wrapper.
func (f *Faults) JournalOf(node coterie.NodeID, below coterie.Journal) coterie.Journal {
	return &journal{Journal: below, disk: f.newDisk(node)}
}

// Snapshots wraps the snapshots of a node. It finds the node as [Faults.Journal] does.
func (f *Faults) Snapshots(below coterie.Snapshots) coterie.Snapshots {
	return f.SnapshotsOf(f.impliedNode("Snapshots"), below)
}

// SnapshotsOf wraps the snapshots of a node. A snapshot that meets a full disk never becomes visible.
// Its writer is aborted. A writer without the method Abort stays open, because Close would publish a part of the snapshot.
func (f *Faults) SnapshotsOf(node coterie.NodeID, below coterie.Snapshots) coterie.Snapshots {
	return snapshots{Snapshots: below, disk: f.newDisk(node)}
}

// impliedNode returns the node of the latest transport, or "" before the first transport.
func (f *Faults) impliedNode(method string) coterie.NodeID {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ambiguous = f.ambiguous || f.implied[method] || len(f.transports) == 0
	f.implied[method] = true
	if len(f.transports) == 0 {
		return ""
	}
	return f.transports[len(f.transports)-1]
}

// onlyNodeLocked returns the single node of the Faults, or "" if it may have several.
func (f *Faults) onlyNodeLocked() coterie.NodeID {
	switch {
	case len(f.transports) == 1:
		return f.transports[0]
	case len(f.transports) == 0 && len(f.cfg.Targets) == 1:
		return f.cfg.Targets[0]
	}
	return ""
}

func (f *Faults) diskNodesLocked() []coterie.NodeID {
	nodes := slices.Clone(f.disks)
	if slices.Contains(nodes, "") {
		nodes = append(nodes, f.onlyNodeLocked())
	}
	return outside(nodes, []coterie.NodeID{""})
}

type disk struct {
	faults *Faults
	named  coterie.NodeID // "" stands for the only node
}

func (f *Faults) newDisk(node coterie.NodeID) disk {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disks = distinct(append(f.disks, node))
	return disk{f, node}
}

func (d disk) node() coterie.NodeID {
	if d.named != "" {
		return d.named
	}
	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	return d.faults.onlyNodeLocked()
}

// operation is a kind of write.
type operation int

const (
	snapshotWrite operation = iota // without a sync
	snapshotSync
	journalSync
)

// admit waits as the faults demand, and returns an error if the disk is full.
func (d disk) admit(op operation, bytes int) error {
	f := d.faults
	if f.state.Load() == nil {
		return nil
	}
	node := d.node()
	if slow := f.state.Load().onDisk(node, sim.FaultDisk); slow != nil && op != snapshotWrite {
		d.wait(time.After(slow.syncTime(node, bytes)), func(s *state) bool { return s.onDisk(node, sim.FaultDisk) == slow })
	}
	if stalled := func(s *state) bool { return s.onDisk(node, sim.FaultStall) != nil }; stalled(f.state.Load()) {
		d.wait(nil, stalled)
	}
	// Under the lock, either this write sees the end of the fault, or Run sees the failure.
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state.Load().onDisk(node, sim.FaultFull) == nil {
		return nil
	}
	f.failedWrites.Add(1)
	if op == journalSync {
		f.failed[node] = true
	}
	return fmt.Errorf("live: disk of %s: %w", node, sim.ErrFull)
}

// wait returns when the timer fires or the condition ends.
func (d disk) wait(timer <-chan time.Time, holds func(*state) bool) {
	d.faults.slowWrites.Add(1)
	for s := d.faults.state.Load(); holds(s); s = d.faults.state.Load() {
		select {
		case <-s.replaced:
		case <-timer:
			return
		}
	}
}

type journal struct {
	coterie.Journal
	disk disk
	err  error // the error that the full disk has caused
}

func (j *journal) Append(records ...[]byte) error {
	if j.err != nil {
		return j.err
	}
	bytes := 0
	for _, record := range records {
		bytes += len(record)
	}
	if j.err = j.disk.admit(journalSync, bytes); j.err != nil {
		return j.err
	}
	return j.Journal.Append(records...)
}

// Keep deletes nothing after a failure, because the caller's count may include records that were never written.
func (j *journal) Keep(newest int) error {
	if j.err != nil {
		return j.err
	}
	return j.Journal.Keep(newest)
}

type snapshots struct {
	coterie.Snapshots
	disk disk
}

func (s snapshots) Create(name string) (io.WriteCloser, error) {
	below, err := s.Snapshots.Create(name)
	if err != nil {
		return nil, err
	}
	w := &snapshotWriter{below: below, aborter: storage.AborterOf(below), disk: s.disk}
	if w.aborter != nil {
		return struct {
			*snapshotWriter
			storage.Aborter
		}{w, w.aborter}, nil
	}
	return w, nil
}

type snapshotWriter struct {
	below   io.WriteCloser
	aborter storage.Aborter // may be nil
	disk    disk
	bytes   int
	err     error // the error that the full disk has caused
	closed  bool
}

func (w *snapshotWriter) Write(p []byte) (int, error) {
	if w.err == nil {
		w.err = w.disk.admit(snapshotWrite, len(p))
	}
	if w.err != nil {
		return 0, w.err
	}
	w.bytes += len(p)
	return w.below.Write(p)
}

func (w *snapshotWriter) Close() error {
	if w.err == nil && !w.closed {
		w.err = w.disk.admit(snapshotSync, w.bytes)
	}
	w.closed = true
	if w.err == nil {
		return w.below.Close()
	}
	if w.aborter != nil {
		w.aborter.Abort()
	}
	return w.err
}
