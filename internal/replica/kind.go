package replica

import (
	"fmt"
	"io"
	"net/url"
	"strings"
)

// The kind of the state machine is the name of a file beside the snapshots. A journal cannot hold it, because an earlier
// release must open the folder. That release removes the file as an orphan, and this release adopts the folder again.
const kindPrefix = "kind-"

// CheckKind returns an error unless the state machine may take data of a kind. If one side has no kind, it may.
func (m *Methods) CheckKind(kind string) error {
	if m.Kind == "" || kind == "" || m.Kind == kind {
		return nil
	}
	return fmt.Errorf("it holds the state of a %q state machine, but Config.StateMachine is a %q", kind, m.Kind)
}

// readKind checks the kind among the names in the folder, and returns the names of the snapshots.
func (a *Applier) readKind(names []string) (snapshots []string, err error) {
	m := a.cfg.Machine
	a.kindDue = m.Kind != "" && a.cfg.Simulator == nil // a simulated node keeps its state machine
	for _, name := range names {
		escaped, ok := strings.CutPrefix(name, kindPrefix)
		kind, err := url.QueryUnescape(escaped)
		if !ok || err != nil {
			snapshots = append(snapshots, name)
			continue
		}
		if err := m.CheckKind(kind); err != nil {
			return nil, fmt.Errorf("%s: wrong folder: %w; give each store a folder of its own", a.cfg.Folder.Package, err)
		}
		a.kindDue = false
	}
	return snapshots, nil
}

// storeKind stores the kind once the state machine has accepted data of the folder. Before that the journal may be empty,
// and an earlier release would refuse the file beside it.
func (a *Applier) storeKind() {
	m := a.cfg.Machine
	if m.Index == 0 {
		return
	}
	a.kindDue = false
	_, err := a.cfg.Folder.Save(kindPrefix+url.QueryEscape(m.Kind), func(w io.Writer) error {
		_, err := fmt.Fprintln(w, m.Kind) // for an operator; only the name is read
		return err
	}, nil)
	if err != nil {
		a.cfg.Log.Warn("the kind of the state machine is not stored until the next start; check the disk", "node", a.cfg.Node, "err", err)
	}
}
