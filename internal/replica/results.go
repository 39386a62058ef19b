package replica

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/wire"
)

// ValidateVersion names the only setting that may change between two runs on one folder.
//
// A restart replays the log behind the snapshot. A stricter kv.Config.Validate would drop acknowledged writes there, and a
// looser one would execute refused writes. But Validate only decides whether a command is refused, so equal results prove an
// equal state. Therefore Close stores a checksum of the results, and the replay under a new version must arrive at it.
const ValidateVersion = "kv.Config.ValidateVersion"

// MayHaveChanged reports whether an earlier run of a state machine may have had another Validate. The machine may be nil.
func MayHaveChanged(machine any) bool {
	settings := Find(machine).Settings
	return settings != nil && cmp.Or(settings()[ValidateVersion], "0") != "0"
}

// The file stands beside the snapshots: format byte | count | marks. It is true only until the next entry is applied, so each
// start removes it. An earlier release removes it as an orphan.
const (
	resultsFile   = "results"
	resultsFormat = 1

	// keptMarks covers the snapshots that the journal may name: the newest ones may have failed, or be in progress.
	keptMarks = 8
)

const validateRemedy = "start with the former version, write once, then call Snapshot and Close on each node; " +
	`see "Change Validate" in docs/operations.md`

// mark is the checksum of the results through an index.
type mark struct{ index, sum uint64 }

// results follows the results of a Machine. A nil *results follows nothing.
type results struct {
	sum   uint64
	marks []mark // the places at which a replay may begin, oldest first

	former  []mark    // the marks of the last run, and then its end; nil after a crash
	change  string    // describes a new ValidateVersion until the replay has proved it harmless
	started time.Time // the beginning of this run
	whole   bool      // this run has applied all entries that earlier runs have applied
}

// proving reports whether the state may differ from the state of the last run. No snapshot must keep such a state.
func (r *results) proving() bool { return r != nil && r.change != "" }

// add takes the result of an entry with a time of the log's clock.
func (r *results) add(at time.Time, result []byte) {
	if r == nil {
		return
	}
	r.sum = 31*r.sum + xxhash.Sum64(result)
	if !r.whole && r.former == nil { // after a crash, only a new entry shows that the replay is over
		r.whole = at.After(r.started)
	}
}

// reach follows each move of the Machine's index. It returns an error if a new version has changed a result.
func (r *results) reach(index uint64) error {
	if r == nil || r.whole || r.former == nil {
		return nil
	}
	end := r.former[len(r.former)-1]
	if index < end.index {
		return nil
	}
	if r.proving() && r.sum != end.sum {
		return fmt.Errorf("%s, and the new Validate decides a command before entry %d differently: %s", r.change, index+1, validateRemedy)
	}
	r.whole = true
	r.change = ""
	return nil
}

// captured notes a snapshot of the present state.
func (r *results) captured(index uint64) {
	if r != nil {
		r.marks = append(r.marks[max(len(r.marks)+1-keptMarks, 0):], mark{index, r.sum})
	}
}

// restored continues with the checksum that the last run had at a snapshot.
func (r *results) restored(index uint64) error {
	if r == nil {
		return nil
	}
	for _, m := range r.former {
		if m.index <= index {
			r.sum = m.sum
		}
	}
	r.marks = nil
	r.captured(index)
	return r.reach(index)
}

// followResults makes the Machine follow its results, if it has a ValidateVersion. The folder is fresh if it has no settings.
func (a *Applier) followResults(own Settings, fresh bool) {
	m := a.cfg.Machine
	if _, has := own[ValidateVersion]; !has || m.Durable != nil { // a durable state machine does not repeat its results
		return
	}
	m.results = &results{started: time.Now(), whole: fresh}
	if a.staleResults {
		m.results.former, _ = a.loadResults() // a damaged file proves nothing, like a missing file
	}
}

func (a *Applier) loadResults() (marks []mark, err error) {
	content, err := readLabel(a.cfg.Folder.Files, resultsFile)
	if err != nil {
		return nil, err
	}
	r := wire.NewReader(content)
	_, err = r.Format(resultsFormat, "results")
	for range r.Count(9) {
		marks = append(marks, mark{r.Uvarint(), r.Uint64()})
	}
	if err := cmp.Or(err, r.Done()); err != nil {
		return nil, err
	}
	return marks, nil
}

// removeResults removes the file of the last run, unless a proof still needs it.
func (a *Applier) removeResults() error {
	if !a.staleResults || a.cfg.Machine.results.proving() {
		return nil
	}
	a.staleResults = false
	if err := a.cfg.Folder.Files.Remove(resultsFile); err != nil {
		return fmt.Errorf("%s: snapshots: %w", a.cfg.Folder.Package, err)
	}
	return nil
}

// storeResults follows the last entry of a run.
func (a *Applier) storeResults() {
	m := a.cfg.Machine
	if m.results == nil || !m.results.whole || m.Index == 0 {
		return
	}
	marks := append(slices.Clone(m.results.marks), mark{m.Index, m.results.sum})
	content := wire.AppendUvarint([]byte{resultsFormat}, uint64(len(marks)))
	for _, each := range marks {
		content = wire.AppendUint64(wire.AppendUvarint(content, each.index), each.sum)
	}
	if err := a.storeLabel(label{resultsFile, content}); err != nil {
		a.cfg.Log.Warn("the checksum of the results is not stored, so the next start needs the same Validate", "node", a.cfg.Node, "err", err)
	}
}
