package replica

import (
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
)

// The kind of the state machine is the name of a file beside the snapshots. A directory without that file
// takes the kind of the next state machine that accepts its data.
const kindPrefix = "kind-"

// CheckKind returns an error unless the state machine may take data of a kind. If one side has no kind, it may.
//
// Suppose that a queue starts on the directory of a key-value store.
// It would misread the log, and its next snapshot would replace the data.
func (m *Methods) CheckKind(kind string) error {
	if m.Kind == "" || kind == "" || m.Kind == kind {
		return nil
	}
	return fmt.Errorf("it holds the state of a %q state machine, but Config.StateMachine is a %q", kind, m.Kind)
}

// readKind checks the kind among the names in the directory, and returns the names of the snapshots.
func (a *Applier) readKind(names []string) (snapshots []string, err error) {
	m := a.cfg.Machine
	due := m.Kind != "" && a.cfg.Simulator == nil // a simulated node keeps its state machine
	for _, name := range names {
		escaped, ok := strings.CutPrefix(name, kindPrefix)
		kind, err := url.QueryUnescape(escaped)
		// A label that passed for a snapshot would be removed as an orphan. Another kind could then overwrite the data; see CheckKind.
		if !ok || err != nil {
			snapshots = append(snapshots, name)
			continue
		}
		if err := m.CheckKind(kind); err != nil {
			return nil, fmt.Errorf("%s: wrong directory: %w; give each store a directory of its own", a.cfg.Directory.Package, err)
		}
		due = false
	}
	// Without the label, a state machine of another kind could adopt the directory; see CheckKind.
	if due { // the content is for an operator; only the name is read
		a.labels = append(a.labels, label{kindPrefix + url.QueryEscape(m.Kind), []byte(m.Kind + "\n")})
	}
	return snapshots, nil
}

// usedFile proves the earlier use of a directory whose state machine has no kind.
const usedFile = "used"

// readUse notes the labels among the names in the directory, and returns the names without usedFile and initialFile.
// Each other label proves that the node has applied entries; see storeLabels.
func (a *Applier) readUse(names []string) (others []string) {
	for _, name := range names {
		if IsLabel(name) && name != initialFile {
			a.found = append(a.found, name)
		}
		if name != usedFile && name != initialFile {
			others = append(others, name)
		}
	}
	m := a.cfg.Machine
	leavesProof := m.Kind != "" || m.Durable != nil
	if a.needsProofOfUse() && !leavesProof && !slices.Contains(a.found, usedFile) {
		a.labels = append(a.labels, label{name: usedFile})
	}
	return others
}

// needsProofOfUse reports whether a later start must notice a lost journal; see checkedJournal.checkNew.
func (a *Applier) needsProofOfUse() bool {
	warns := a.cfg.Facts != nil && a.cfg.OwnFiles
	return !a.startsEmpty() && (a.cfg.Alone || a.cfg.Facts.bootstraps() || warns)
}

// startsEmpty reports whether the user expects each process to start without a log.
func (a *Applier) startsEmpty() bool {
	return disk.Volatile(a.cfg.Journal) && !a.cfg.Facts.bootstraps()
}

// label is a small file beside the snapshots that describes the state machine: its kind, its settings, its results, its database,
// its use, or its initial state.
type label struct {
	name    string
	content []byte
}

// IsLabel reports whether a file beside the snapshots is a label.
func IsLabel(name string) bool {
	return name == settingsFile || name == resultsFile || name == usedFile || name == initialFile ||
		strings.HasPrefix(name, kindPrefix) || strings.HasPrefix(name, databasePrefix)
}

// storeLabels stores the missing labels once the state machine has accepted data of the directory. An earlier label could
// bind the directory to a state machine that was started on it by mistake.
func (a *Applier) storeLabels() {
	for _, l := range a.labels {
		if err := a.storeLabel(l); err != nil {
			a.cfg.Log.Warn("a file that describes the state machine is not stored until the next start; check the disk",
				"node", a.cfg.Node, "err", err)
		}
	}
	a.labels = nil
}

func (a *Applier) storeLabel(l label) error {
	_, err := a.cfg.Directory.Save(l.name, func(w io.Writer) error {
		_, err := w.Write(l.content)
		return err
	}, nil)
	return err
}

func readLabel(files coterie.Snapshots, name string) ([]byte, error) {
	file, err := files.Open(name)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(file)
	_ = file.Close() // read only: nothing is lost
	return content, err
}
