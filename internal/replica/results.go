package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// ValidateVersion names the only setting that may change between two runs on one directory.
//
// A restart replays the log behind the snapshot. A stricter kv.Config.Validate would drop acknowledged writes there, and a
// looser one would execute rejected writes. But Validate only decides whether a command is rejected, so equal results prove an
// equal state. Therefore Close stores a checksum of the results, and the replay under a new version must arrive at it.
const ValidateVersion = "kv.Config.ValidateVersion"

// Refusal is the text of kv.ErrInvalid. It stands in the result of each command that Validate has rejected.
const Refusal = "kv: refused by validation"

// MayHaveChanged reports whether an earlier run of a state machine may have had another Validate. The machine may be nil.
//
// Raft and Paxos then send a snapshot in place of the entries that it covers.
// A follower would judge them by the new Validate, and could lose a write.
func MayHaveChanged(machine coterie.StateMachine) bool {
	settings := Find(machine).Settings
	return settings != nil && cmp.Or(settings()[ValidateVersion], "0") != "0"
}

// The file stands beside the snapshots: format byte | previousRun. It is true only until the next entry is applied, so each
// start removes it.
const (
	resultsFile   = "results"
	resultsFormat = 1

	// keptMarks covers the snapshots that the journal may name: the newest ones may have failed, or be in progress.
	keptMarks = 8
)

const validateRemedy = `start with the previous version, write once, and follow "Change Validate" in docs/groups.md; ` +
	`if the other replicas already work with the new version, replace the disk of this replica instead`

// mark is the checksum of the results through an index.
type mark struct{ index, sum uint64 }

// previousRun describes the last run at its Close.
type previousRun struct {
	closed time.Time
	epoch  uint64
	marks  []mark // the marks of its snapshots, and then its end
}

// results follows the results of a Machine. A nil *results follows nothing.
//
// A new ValidateVersion is on trial in two parts of the log:
//  1. The entries that the last run has applied must give its checksum.
//  2. The entries that only other nodes have applied must not be rejected. Suppose that the leader has acknowledged a write, and
//     that both followers were closed before they applied it. If they rejected it now, they would go on without the write.
//
// A looser Validate passes part 2 although it executes a rejected write. Only the other nodes know the previous verdict, and a
// snapshot may hide it from their own replay. So the replicas also compare their states after the change: see confirm.go.
type results struct {
	sum   uint64
	marks []mark // the places at which a replay may begin, oldest first

	previous *previousRun // nil after a crash
	change   string       // describes a new ValidateVersion while it is on trial
	differs  bool         // the new version has failed its trial
	started  time.Time    // the beginning of this run
	replayed bool         // this run has applied all entries that earlier runs have applied

	compareDue bool  // the version has changed, and this node has not yet begun a comparison of the states
	unproven   bool  // part 2 had entries, and no comparison has confirmed the state since
	warned     bool  // the log has reported that
	kept       bool  // a snapshot has the unproven state
	diverged   error // the comparison has refuted the unproven state; it stops the replica before the next event
}

// onTrial reports whether the directory must still name the previous version, so that the node can go back.
// See Applier.directoryAccepted for the failure.
func (r *results) onTrial() bool { return r != nil && r.change != "" }

// proving reports whether the state may differ from the state of the last run. No snapshot must keep such a state.
//
// Suppose that the new version drops an acknowledged write, a snapshot follows, and then the trial fails.
// A start with the previous version would restore that snapshot, and would lack the write.
func (r *results) proving() bool { return r.onTrial() && !r.replayed }

// complete reports whether the checksum covers all entries that this directory has ever applied, under a proven version.
//
// Suppose that a run has acknowledged entry 9, and the next run is closed while it replays entry 5.
// Its checksum would admit a new version without a comparison of the results 6 to 9.
func (r *results) complete() bool { return r != nil && r.replayed && !r.onTrial() }

// beginTrial puts a new version on trial. The text describes the change.
func (r *results) beginTrial(change string) {
	r.change = change
	r.compareDue = true
}

// add takes the result of an entry, with its epoch and its time.
func (r *results) add(epoch uint64, at time.Time, result []byte) {
	if r == nil {
		return
	}
	r.sum = 31*r.sum + xxhash.Sum64(result)
	switch {
	// If the replay counted as over too early, Close would store a checksum that lacks acknowledged entries; see complete.
	case !r.replayed: // after a crash, only a new entry shows that the replay is over
		r.replayed = r.previous == nil && at.After(r.started)
	case !r.onTrial():
	// The leader may have acknowledged this entry under the previous version. A rejection would lose that write; see part 2 at [results].
	case r.beforeChange(epoch, at):
		r.unproven = true
		r.differs = r.differs || bytes.Contains(result, []byte(Refusal))
	default:
		r.change = ""
	}
}

// beforeChange reports whether the previous version has written an entry. The time of the start alone does not show that,
// because the other nodes may have started earlier.
//
// If such an entry ended the trial, the new version could reject the acknowledged writes behind it unnoticed; see part 2 at [results].
func (r *results) beforeChange(epoch uint64, at time.Time) bool {
	if at.Before(r.previous.closed) {
		return true
	}
	sameLeader := epoch == r.previous.epoch
	return sameLeader && !at.After(r.started)
}

// reach follows each move of the Machine's index. It returns an error if a new version has failed its trial.
//
// Suppose that a write is acknowledged, and the node restarts with a stricter Validate. The replay would drop that write silently.
func (r *results) reach(index uint64) error {
	if r == nil || r.previous == nil {
		return nil
	}
	if end := r.previous.marks[len(r.previous.marks)-1]; !r.replayed && index >= end.index {
		r.replayed = true
		r.differs = r.onTrial() && r.sum != end.sum
	}
	if r.differs && r.unproven {
		return fmt.Errorf("%s, and the new Validate rejects entry %d, whose previous verdict this replica does not know: %s", r.change, index, validateRemedy)
	}
	if r.differs {
		return fmt.Errorf("%s, and the new Validate gives a command before entry %d another verdict or error text: %s", r.change, index+1, validateRemedy)
	}
	return nil
}

// captured notes a snapshot of the current state.
func (r *results) captured(index uint64) {
	if r != nil {
		r.marks = append(r.marks[max(len(r.marks)+1-keptMarks, 0):], mark{index, r.sum})
		// See outlivesRestart for a refuted state that a snapshot brings back.
		r.kept = r.unproven
	}
}

// restored continues with the checksum that the last run had at a snapshot.
func (r *results) restored(index uint64) error {
	if r == nil {
		return nil
	}
	if r.previous != nil {
		for _, m := range r.previous.marks {
			// The replay adds the results behind the snapshot. With a later mark they would count twice, and a harmless version would fail.
			if m.index <= index {
				r.sum = m.sum
			}
		}
	}
	r.marks = nil
	r.unproven = false
	r.captured(index)
	return r.reach(index)
}

// followResults makes the Machine follow its results, if it has a ValidateVersion. The directory is fresh if it has no settings.
func (a *Applier) followResults(own Settings, fresh bool) {
	m := a.cfg.Machine
	if _, has := own[ValidateVersion]; !has || m.Durable != nil { // a durable state machine does not repeat its results
		return
	}
	var previous *previousRun
	if a.staleResults {
		previous = a.loadResults()
	}
	m.results = &results{started: a.wall(), replayed: fresh, previous: previous}
}

// wall reads the clock by which this node would stamp entries.
// By another clock, an old entry could pass for new and end a trial early. A write could then be lost; see results.beforeChange.
func (a *Applier) wall() time.Time {
	if l := a.cfg.Leader; l != nil && l.Wall != nil {
		return l.Wall()
	}
	return time.Now()
}

// loadResults returns nil if the file cannot be read. Such a file proves nothing, like a missing file.
func (a *Applier) loadResults() *previousRun {
	content, err := readLabel(a.cfg.Directory.Files, resultsFile)
	if err != nil {
		return nil
	}
	r := wire.NewReader(content)
	_, err = r.Format(resultsFormat, "results")
	previous := &previousRun{closed: time.Unix(0, r.Varint()), epoch: r.Uint64()}
	for range r.Count(9) {
		previous.marks = append(previous.marks, mark{r.Uvarint(), r.Uint64()})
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
		content = wire.AppendUint64(wire.AppendUvarint(content, each.index), each.sum)
	}
	if err := a.storeLabel(label{resultsFile, content}); err != nil {
		a.cfg.Log.Warn("the checksum of the results is not stored, so the next start needs the same Validate", "node", a.cfg.Node, "err", err)
	}
}
