package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/coterie-go/coterie/internal/wire"
)

// This file holds the methods of an Applier for an application that is consensus.Durable.
//
// The Core of such an application gets a stub in the place of a snapshot:
//
//	format byte | the protocol's header | xxhash64 of both
//
// The state itself stays in the database of the application. The Core takes the stub for a snapshot, and compacts its log. When
// it reads the stub for a peer it gets an error, as for a damaged file. The Applier then writes a whole snapshot.
//
// Beside each whole snapshot stands a stub that the Core does not know. Without it, a start would have to read the whole
// snapshot, only to trust its header.
const (
	stubPrefix = "stub-"
	stubFormat = 0x80 // above the format of each snapshot, so that no reader takes a stub for a snapshot

	// transferSpacings is how many times Spacing.Bytes the log may grow behind a whole snapshot that travels.
	transferSpacings = 4

	// A label with this prefix names the id in the receipts of the application.
	databasePrefix = "database-"
)

var errStub = errors.New("the snapshot is a stub; a whole snapshot is being written")

// IsStub reports whether a snapshot lacks the state of the application, so that it cannot be sent.
// A peer that took a stub for a whole snapshot would drop its log, and could not restore the entries.
func IsStub(name string) bool { return strings.HasPrefix(name, stubPrefix) }

// readDatabase resumes a durable application, and checks that it belongs to the directory. It returns the names of the other files.
func (a *Applier) readDatabase(names []string) (others []string, err error) {
	m := a.cfg.Machine
	pkg := a.cfg.Directory.Package
	// Such a protocol may answer before the batch is stored, or take an applied entry back. The database would lack or keep that write.
	if m.EndBatch != nil && (a.cfg.Header == nil || m.Byzantine) {
		return nil, fmt.Errorf("%s: a state machine with the method EndBatch needs a protocol with one log and crash faults, such as raft: %w", pkg, errors.ErrUnsupported)
	}
	var named uint64
	others = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, err := fmt.Sscanf(name, databasePrefix+"%x", &named)
		// The label must not pass for a snapshot. It would be removed as an orphan, and the next start would reject its own database.
		return err == nil
	})
	if m.Durable == nil {
		// The snapshots of this directory may be stubs. A state machine without the database would lack the compacted entries.
		if named != 0 {
			return nil, fmt.Errorf("%s: wrong directory: its state is in the database of a consensus.Durable, but Config.StateMachine "+
				"lacks a method of that interface; to change the state machine, empty the directory and let the node join again", pkg)
		}
		return others, nil
	}
	id := named
	// Each directory needs an id of its own, or a node would accept the state of another node; see foreignDatabase.
	if id == 0 {
		id = xxhash.Sum64(fmt.Appendf(nil, "%s %d", a.cfg.Node, a.cfg.Incarnation)) | 1
	}
	found, err := m.Resume(id)
	switch {
	// Without its position the database would pass for empty, and the replay would apply its entries twice.
	case err != nil:
		return nil, err
	case foreignDatabase(found, named):
		return nil, fmt.Errorf("%s: wrong directory: the state machine has the database %016x, and the snapshots lack the file %s%016[2]x; %[4]s",
			pkg, found, databasePrefix, mismatchRemedy)
	// Without the label, the next start would reject its own database; see batches.claimOnce.
	case named == 0: // see storeLabels for the time
		m.batches.claimBy(func() error { return a.storeLabel(label{name: fmt.Sprintf("%s%016x", databasePrefix, id)}) })
	}
	return others, nil
}

// foreignDatabase reports whether the id in the receipts belongs to another directory. An empty database has the id 0.
//
// Suppose that a node gets the database of another cluster, which is at entry 9. The node would take that state for the state of
// its own stub at entry 9.
func foreignDatabase(found, named uint64) bool { return found != 0 && found != named }

// captureStub returns the function that makes the applied entries durable, and then writes a stub.
//
// Suppose that the Core compacted its log for a stub without that sync. A power failure would take the entries from the database too.
func (a *Applier) captureStub() (write func(io.Writer) error, _ error) {
	m := a.cfg.Machine
	header := a.cfg.Header()
	release := a.keeper.catalog.released
	m.captured()
	return func(w io.Writer) error {
		if err := m.Durable.SyncBatches(release); err != nil { // a second sync could succeed although the data is lost
			err = fmt.Errorf("%s: state machine: SyncBatches: %w", m.protocol, err)
			a.Put(failure{err})
			return err
		}
		sum := xxhash.New()
		// The Core would compact its log for a partial stub, and a restart could not restore the sessions.
		if _, err := io.Copy(io.MultiWriter(w, sum), io.MultiReader(bytes.NewReader([]byte{stubFormat}), header)); err != nil {
			return err
		}
		_, err := w.Write(sum.Sum(nil))
		return err
	}, nil
}

// captureCompanion returns the function that saves the stub beside a whole snapshot of the current state.
func (a *Applier) captureCompanion(whole string) (save func()) {
	if !a.keeper.stubs || IsStub(whole) {
		return func() {}
	}
	write, _ := a.captureStub() // never fails
	return func() {
		if _, err := a.cfg.Directory.Save(stubPrefix+whole, write, a.stopping.Load); err != nil && !a.stopping.Load() {
			a.cfg.Log.Warn("a start may have to read a whole snapshot; check the disk", "node", a.cfg.Node, "err", err)
		}
	}
}

// companion returns the content of the stub beside a whole snapshot. It returns nil if the application needs the whole
// snapshot, or if the stub is missing or damaged.
func (a *Applier) companion(index uint64, whole string) []byte {
	// A database that is behind the snapshot would lack the entries in between; see Machine.holds.
	if !a.cfg.Machine.holds(index) || IsStub(whole) {
		return nil
	}
	file, err := a.cfg.Directory.Files.Open(stubPrefix + whole)
	if err != nil {
		return nil
	}
	stub, err := io.ReadAll(file)
	_ = file.Close() // read only: nothing is lost
	if err != nil || !intactStub(stub) {
		return nil
	}
	return stub
}

// intactStub tests the checksum. A damaged header could restore wrong sessions, and a retry would then be applied twice.
func intactStub(stub []byte) bool {
	n := len(stub) - 8
	return n >= 0 && xxhash.Sum64(stub[:n]) == binary.BigEndian.Uint64(stub[n:])
}

// restoreStub restores the protocol's header, if the application has the state that the stub lacks.
func (a *Applier) restoreStub(index uint64, r io.Reader) error {
	if m := a.cfg.Machine; !m.holds(index) {
		return fmt.Errorf("the state machine has applied the log through %d, but the log was compacted through %d; %s",
			m.batches.ended, index, mismatchRemedy)
	}
	var format [1]byte
	if _, err := io.ReadFull(r, format[:]); err != nil {
		return err
	}
	in := wire.NewReader(format[:])
	// A newer stub may have another layout. A misread header would restore wrong sessions; see intactStub.
	if _, err := in.Format(stubFormat, "stub of a snapshot"); err != nil {
		return err
	}
	return a.cfg.Restore(index, r)
}
