package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// The file stands beside the snapshots: format byte | previousRun. It is true only until the next entry is applied, so each
// start removes it. A mark of format 1 has only the checksum of the results.
//
// Release 7 ignores a file of format 2, and starts as after a crash.
const (
	resultsFile   = "results"
	resultsFormat = 2

	// keptMarks covers the snapshots that the journal may name: the newest ones may have failed, or be in progress.
	keptMarks = 8
)

// sums are the running checksums of a run.
type sums struct {
	results  uint64 // covers the results with their error texts
	verdicts uint64 // covers the indexes that Validate has rejected
	stamps   uint64 // covers the times of the entries; if it differs, two runs have not applied the same entries
}

func (s *sums) add(o outcome, at time.Time) {
	s.results = 31*s.results + o.hash
	s.stamps += uint64(at.UnixNano())
	if o.rejected {
		s.verdicts += scramble(o.index)
	}
}

// mark holds the checksums through an index.
type mark struct {
	index uint64
	sum   sums
}

// previousRun describes the last run at its Close.
type previousRun struct {
	hasVerdicts bool // false in format 1
	closed      time.Time
	epoch       uint64
	marks       []mark // the marks of its snapshots, and then its end
}

func (p *previousRun) end() mark { return p.marks[len(p.marks)-1] }

// loadResults returns nil if the file cannot be read. Such a file proves nothing, like a missing file.
func (a *Applier) loadResults() *previousRun {
	content, err := readLabel(a.cfg.Directory.Files, resultsFile)
	if err != nil {
		return nil
	}
	r := wire.NewReader(content)
	format, err := r.Format(resultsFormat, "results")
	previous := &previousRun{hasVerdicts: format >= 2, closed: time.Unix(0, r.Varint()), epoch: r.Uint64()}
	for range r.Count(9) {
		each := mark{index: r.Uvarint(), sum: sums{results: r.Uint64()}}
		if previous.hasVerdicts {
			each.sum.verdicts = r.Uint64()
			each.sum.stamps = r.Uint64()
		}
		previous.marks = append(previous.marks, each)
	}
	// A misread end could close the trial before all acknowledged entries are compared; see results.complete.
	if err != nil || r.Done() != nil || len(previous.marks) == 0 {
		return nil
	}
	return previous
}

// removeResults removes the file of the last run, unless a trial still needs it.
//
// Suppose that the file stays, and this run applies more entries and crashes. The next trial would compare only the older results.
func (a *Applier) removeResults() error {
	if !a.staleResults || a.cfg.Machine.results.onTrial() {
		return nil
	}
	a.staleResults = false
	if err := a.cfg.Directory.Files.Remove(resultsFile); err != nil {
		return fmt.Errorf("%s: snapshots: %w", a.cfg.Directory.Package, err)
	}
	return nil
}

// storeResults follows the last entry of a run.
func (a *Applier) storeResults() {
	m := a.cfg.Machine
	// See complete for a partial checksum. Before the first entry there is no result to compare.
	if !m.results.complete() || m.Index == 0 {
		return
	}
	marks := append(slices.Clone(m.results.marks), mark{m.Index, m.results.sum})
	content := wire.AppendVarint([]byte{resultsFormat}, StampOf(a.wall()))
	content = wire.AppendUint64(content, m.Epoch)
	content = wire.AppendUvarint(content, uint64(len(marks)))
	for _, each := range marks {
		content = wire.AppendUint64(wire.AppendUvarint(content, each.index), each.sum.results)
		content = wire.AppendUint64(wire.AppendUint64(content, each.sum.verdicts), each.sum.stamps)
	}
	if err := a.storeLabel(label{resultsFile, content}); err != nil {
		a.cfg.Log.Warn("the checksum of the results is not stored, so the next start needs the same Validate", "node", a.cfg.Node, "err", err)
	}
}
