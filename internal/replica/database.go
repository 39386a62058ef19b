package replica

import (
	"bytes"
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
// The Core of such an application gets a stub in the place of a snapshot: format byte | the protocol's header. The state
// itself stays in the database of the application. The Core takes the stub for a snapshot, and compacts its log. When it
// reads the stub for a peer it gets an error, as for a damaged file. The Applier then writes a whole snapshot.
const (
	stubPrefix = "stub-"
	stubFormat = 0x80 // above the format of each snapshot, so that an earlier release refuses a stub

	// A label with this prefix names the id in the receipts of the application.
	databasePrefix = "database-"
)

var errStub = errors.New("the snapshot is a stub; a whole snapshot is being written")

// IsStub reports whether a snapshot lacks the state of the application, so that it cannot be sent.
func IsStub(name string) bool { return strings.HasPrefix(name, stubPrefix) }

// readDatabase resumes a durable application, and checks that it belongs to the folder. It returns the names of the other files.
func (a *Applier) readDatabase(names []string) (others []string, err error) {
	m, pkg := a.cfg.Machine, a.cfg.Folder.Package
	if m.EndBatch != nil && (a.cfg.Header == nil || m.Byzantine) {
		return nil, fmt.Errorf("%s: a state machine with the method EndBatch needs package raft or paxos: %w", pkg, errors.ErrUnsupported)
	}
	var named uint64
	others = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, err := fmt.Sscanf(name, databasePrefix+"%x", &named)
		return err == nil
	})
	if m.Durable == nil {
		if named != 0 {
			return nil, fmt.Errorf("%s: wrong folder: its state is in the database of a consensus.Durable, but Config.StateMachine "+
				"lacks a method of that interface; to change the state machine, empty the folder and let the node join again", pkg)
		}
		return others, nil
	}
	id := named
	if id == 0 {
		id = xxhash.Sum64(fmt.Appendf(nil, "%s %d", a.cfg.Node, a.cfg.Incarnation)) | 1
	}
	found, err := m.Resume(id)
	switch {
	case err != nil:
		return nil, err
	case found != 0 && found != named:
		return nil, fmt.Errorf("%s: wrong folder: the state machine has the database %016x, and the snapshots lack the file %s%016[2]x; %[4]s",
			pkg, found, databasePrefix, mismatchRemedy)
	case named == 0: // see storeLabels for the time
		m.batches.claim = func() error { return a.storeLabel(label{name: fmt.Sprintf("%s%016x", databasePrefix, id)}) }
	}
	return others, nil
}

// captureStub returns the function that makes the applied entries durable, and then writes a stub.
func (a *Applier) captureStub() (write func(io.Writer) error, _ error) {
	m, header, release := a.cfg.Machine, a.cfg.Header(), a.keeper.released
	m.captured()
	return func(w io.Writer) error {
		if err := m.Durable.SyncBatches(release); err != nil { // a second sync could succeed although the data is lost
			err = fmt.Errorf("%s: state machine: SyncBatches: %w", m.protocol, err)
			a.Put(failure{err})
			return err
		}
		_, err := io.Copy(w, io.MultiReader(bytes.NewReader([]byte{stubFormat}), header))
		return err
	}, nil
}

// openStub checks that the application has the state that a stub lacks, and reads up to the protocol's header.
func (a *Applier) openStub(index uint64, r io.Reader) error {
	if m := a.cfg.Machine; !m.holds(index) {
		return fmt.Errorf("the state machine has applied the log through %d, but the log was compacted through %d; %s",
			m.batches.ended, index, mismatchRemedy)
	}
	var format [1]byte
	if _, err := io.ReadFull(r, format[:]); err != nil {
		return err
	}
	in := wire.NewReader(format[:])
	_, err := in.Format(stubFormat, "stub of a snapshot")
	return err
}
