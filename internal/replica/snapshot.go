package replica

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
)

// SnapshotName returns a name that no other snapshot has: not of another node, not of another incarnation, and not of the
// same index. Thus no snapshot is replaced or removed in the place of another. The serial counts the snapshots of an incarnation.
func SnapshotName(node coterie.NodeID, index, incarnation, serial uint64) string {
	return fmt.Sprintf("%020d-%016x", index, xxhash.Sum64(fmt.Appendf(nil, "%s %d %d", node, incarnation, serial)))
}

// RemoveOrphans removes the snapshots that were there at the start, except the snapshot that the journal names. Later
// calls do nothing.
//
// The log before the named snapshot is compacted, so that file is the only copy. A file that came after the start may be named next.
func (a *Applier) RemoveOrphans(named string) error {
	names := slices.DeleteFunc(a.orphans, func(name string) bool { return name == stubPrefix+named })
	a.orphans = nil
	return cmp.Or(a.cfg.Directory.RemoveOrphans(names, named), a.removeResults())
}

// Install restores the state from a snapshot, which holds the log through an index.
func (a *Applier) Install(index uint64, file snap.File) error {
	a.lock()
	defer a.unlock()
	// After a failed restore the state may be partial. If the replica went on, it would differ from the others.
	if err := a.load(index, file); err != nil {
		return err
	}
	a.spaceBy(file)
	a.keeper.installed(file.Name, index)
	a.keeper.catalog.describe(file)
	return nil
}

func (a *Applier) load(index uint64, file snap.File) error {
	// A stub has no state, so restoreStub must first check the database; see Machine.holds.
	if IsStub(file.Name) {
		return a.cfg.Directory.Load(file, func(r io.Reader) error { return a.restoreStub(index, r) })
	}
	if stub := a.companion(index, file.Name); stub != nil {
		return a.restoreStub(index, bytes.NewReader(stub))
	}
	// The state may be partial, so the replica must stop. A stub would give the next start the sessions of another state.
	if err := a.cfg.Directory.Load(file, func(r io.Reader) error { return a.cfg.Restore(index, r) }); err != nil {
		return err
	}
	a.captureCompanion(file.Name)()
	return nil
}

// spaceBy lets the log grow to the size of a snapshot before the next one, unless the next one is a stub and this one is not.
func (a *Applier) spaceBy(file snap.File) {
	if a.keeper.stubs == IsStub(file.Name) {
		a.cfg.Machine.Written(file.Size)
	}
}

// Supersede removes a snapshot that no record names any more, or gives up its transfer. It must come through Put, so that
// an earlier Install has read the file.
func (a *Applier) Supersede(name string) { a.keeper.catalog.supersede(name) }

func (a *Applier) remove(name string) {
	if a.keeper.stubs && !IsStub(name) {
		a.remove(stubPrefix + name)
	}
	a.runner.files(func() {
		if err := a.chunks.Discard(name); err != nil && a.warnings.Due("remove") {
			a.cfg.Log.Warn("superseded snapshot stays", "node", a.cfg.Node, "err", err)
		}
	})
}

// Demand starts a snapshot of the current state, because the Core has asked for one. It starts none while a snapshot is
// being written, or if the newest snapshot has this index and is intact. After a failure it waits for the end of the pause.
func (a *Applier) Demand() {
	a.keeper.demand()
	a.capture(nil)
}

// Snapshot writes a snapshot for the user, and waits until the Core has it. Any goroutine but the applying one may call it.
func (a *Applier) Snapshot(ctx context.Context) error {
	done := make(chan error, 1)
	a.Put(func() { a.capture(done) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-a.Done():
		return a.Cause()
	}
}

// capture starts a snapshot if one is due, or if the user waits on done.
func (a *Applier) capture(done chan<- error) {
	m := a.cfg.Machine
	k := &a.keeper
	asked := done != nil
	if m.Spacing.Bytes > 0 && m.growth.Bytes/transferSpacings > m.Spacing.Bytes {
		k.offer.overdue()
	}
	begun := false
	if a.cfg.Compact != nil && !m.replaying() {
		logGrown := !a.Hold && m.SnapshotDue()
		begun = k.begin(m.Index, logGrown, asked)
	}
	if !begun {
		if asked {
			done <- a.whyNoSnapshot()
		}
		return
	}
	index := m.Index
	a.save(k.writesStub(m.SnapshotDue()), func(file snap.File, err error) {
		a.noteSnapshot(err)
		answer := func() {
			if asked {
				done <- err
			}
		}
		compact := k.written(file.Name, index, err)
		// The Core must not compact its log for a failed or outdated file; see keeper.written.
		if !compact {
			answer()
			return
		}
		a.spaceBy(file)
		k.catalog.describe(file)
		a.Expect(file)
		a.cfg.Compact(index, file, answer)
	})
}

// whyNoSnapshot answers a user whose snapshot has not begun. It returns nil if none is needed.
func (a *Applier) whyNoSnapshot() error {
	switch {
	case a.cfg.Machine.replaying():
		return fmt.Errorf("%w: the node replays its log", coterie.ErrOverloaded)
	case a.keeper.writing:
		return fmt.Errorf("%w: a snapshot is being written", coterie.ErrOverloaded)
	}
	return nil
}

// SnapshotNow writes a snapshot of the current state, and passes the result to compact. It is for a Core that spaces its
// snapshots itself, and needs a response to each request.
func (a *Applier) SnapshotNow(compact func(file snap.File, err error)) {
	index := a.cfg.Machine.Index
	a.save(false, func(file snap.File, err error) {
		a.noteSnapshot(err)
		// A failed file would pass for the newest snapshot, so the only intact file could be removed; see catalog.mayBeOnlyCopy.
		if err == nil {
			a.keeper.catalog.add(file.Name, index)
			a.keeper.catalog.describe(file)
			a.Expect(file)
		}
		compact(file, err)
	})
}

// save freezes the state and writes it in the background. The applying goroutine calls then.
func (a *Applier) save(stub bool, then func(file snap.File, err error)) {
	finish := func(file snap.File, err error) {
		if err != nil && !a.stopping.Load() && a.warnings.Due("snapshot") {
			a.cfg.Log.Error("no snapshot", "node", a.cfg.Node, "err", err)
		}
		then(file, err)
	}
	capture := a.cfg.Capture
	prefix := ""
	// A stub needs its prefix. Otherwise a peer would get it as a whole snapshot, and would drop its log for a file without state.
	if stub {
		capture = a.captureStub
		prefix = stubPrefix
	} else if a.keeper.stubs {
		a.cfg.Log.Info("a peer needs a whole snapshot", "node", a.cfg.Node, "index", a.cfg.Machine.Index)
	}
	write, err := a.captureLocked(capture)
	// The Core must not compact its log without a snapshot. A restart would find neither the entries nor their state.
	if err != nil {
		finish(snap.File{}, err)
		return
	}
	name := a.keeper.newName(prefix, a.cfg.Node, a.cfg.Machine.Index, a.cfg.Incarnation)
	release := a.cfg.Machine.Releaser()
	saveCompanion := a.captureCompanion(name)
	a.runner.background(func() {
		file, err := a.cfg.Directory.Save(name, write, a.stopping.Load)
		release()
		if err == nil {
			saveCompanion()
		}
		a.Put(func() { finish(file, err) })
	})
}

func (a *Applier) captureLocked(capture func() (func(io.Writer) error, error)) (write func(io.Writer) error, err error) {
	a.lock()
	defer a.unlock()
	return capture()
}

type snapshotFailures struct {
	count   uint64
	problem string
}

// SnapshotFailures counts the snapshots that have failed. The problem is empty unless the last one has. Any goroutine may call it.
func (a *Applier) SnapshotFailures() (count uint64, problem string) {
	if f := a.failures.Load(); f != nil {
		return f.count, f.problem
	}
	return 0, ""
}

func (a *Applier) noteSnapshot(err error) {
	count, _ := a.SnapshotFailures()
	f := snapshotFailures{count: count}
	if err != nil {
		f.count++
		f.problem = err.Error()
	}
	a.failures.Store(&f)
}
