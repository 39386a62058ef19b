package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// ValidateVersion names the only setting that may change between two runs on one directory.
//
// A restart replays the log behind the snapshot. A stricter kv.Config.Validate would drop acknowledged writes there, and a
// looser one would execute rejected writes. But Validate only decides whether a command is rejected, so equal verdicts prove
// equal keys. Therefore Close stores a checksum of the verdicts, and the replay must arrive at it, under any version.
const ValidateVersion = "kv.Config.ValidateVersion"

// HasValidate names a setting that is "true", or missing. So no handshake rejects a peer for it. A directory also stores "false".
const HasValidate = "kv.Config.Validate"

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

const validateRemedy = `start with the previous version, write once, and follow "Change Validate" in docs/groups.md; ` +
	`if the other replicas already work with the new version, replace the disk of this replica instead`

const verdictRemedy = `start the program whose Validate has decided these entries; ` +
	`if that program stops too, see "Change Validate" in docs/groups.md`

// outcome describes the result of one entry.
type outcome struct {
	index     uint64
	hash      uint64 // the hash of the result
	rejected  bool   // Validate has rejected the command
	unchecked bool   // an earlier run may have decided the command, and has stored no checksum
}

// outcomeOf describes the result of the entry at which Advance stands.
func (m *Machine) outcomeOf(result []byte) outcome {
	rejected := m.results != nil && bytes.Contains(result, []byte(Refusal))
	return outcome{index: m.Index + 1, hash: xxhash.Sum64(result), rejected: rejected}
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
//
// A user may also change Validate and forget its number. So an unchanged version is on trial in part 1 too. The first Validate
// of a directory needs no checksum, and so no Close: the earlier runs have rejected nothing.
type results struct {
	sum   sums
	marks []mark // the places at which a replay may begin, oldest first

	previous *previousRun // nil after a crash
	change   string       // describes a new ValidateVersion while it is on trial
	failure  error        // the reason why Validate has failed its trial
	started  time.Time    // the beginning of this run
	begun    uint64       // the index of the last restored snapshot
	replayed bool         // this run has applied all entries that earlier runs have applied

	rechecking bool      // an unchanged version is on trial in part 1
	acceptedTo time.Time // while a first Validate is on trial: the entries through this time had no Validate; else zero
	otherTexts bool      // part 1 has given other results without a known change of a verdict, and the log does not say so yet
	fresh      bool      // the directory had no settings at the start
	waived     bool      // it had a log nevertheless: the operator has removed the settings, so no earlier entry stops this run

	compareDue bool  // the version has changed, and this node has not yet begun a comparison of the states
	unproven   bool  // part 2 had entries, and no comparison has confirmed the state since
	warned     bool  // the log has reported that
	kept       bool  // a snapshot has the unproven state
	diverged   error // the comparison has refuted the unproven state; it stops the replica before the next event
}

// onTrial reports whether the directory must still name the previous version, so that the node can go back.
// See Applier.directoryAccepted for the failure.
func (r *results) onTrial() bool {
	return r != nil && (r.change != "" || r.rechecking || !r.acceptedTo.IsZero())
}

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

// recheck puts an unchanged version on trial, if this run or the last run may have a Validate.
func (r *results) recheck(own, stored Settings) {
	// The checksum of release 7 includes error texts, and that release does not update HasValidate.
	if r.previous != nil && !r.previous.hasVerdicts {
		return
	}
	validates := own[HasValidate] == "true" || stored[HasValidate] == "true" || own[ValidateVersion] != "0"
	r.rechecking = validates && r.previous != nil
	if own[HasValidate] == "true" && stored[HasValidate] == "false" {
		r.acceptedTo = r.started
		if r.previous != nil {
			r.acceptedTo = r.previous.closed
		}
	}
}

// replaysUnchecked reports whether this run still replays the log after a crash.
func (r *results) replaysUnchecked() bool { return r != nil && r.previous == nil && !r.replayed }

// foundLog notes that the journal has records.
func (r *results) foundLog() {
	if r != nil {
		r.waived = r.fresh
	}
}

// tryFirstValidate takes an entry while a first Validate is on trial. The first new entry ends that trial.
func (r *results) tryFirstValidate(o outcome, at time.Time) {
	switch {
	case r.acceptedTo.IsZero():
	case at.After(r.acceptedTo):
		r.acceptedTo = time.Time{}
	case o.rejected:
		r.failure = fmt.Errorf("kv.Config.Validate is new, and rejects entry %d, which was logged without a Validate: %s", o.index, verdictRemedy)
	}
}

// add takes the outcome of an entry, with its epoch and its time.
func (r *results) add(o outcome, epoch uint64, at time.Time) {
	if r == nil {
		return
	}
	r.sum.add(o, at)
	r.tryFirstValidate(o, at)
	switch {
	// If the replay counted as over too early, Close would store a checksum that lacks acknowledged entries; see complete.
	case !r.replayed: // after a crash, only a new entry shows that the replay is over
		r.replayed = r.previous == nil && at.After(r.started)
	case r.change == "":
	// The leader may have acknowledged this entry under the previous version. A rejection would lose that write; see part 2 at [results].
	case r.beforeChange(epoch, at):
		r.unproven = true
		if o.rejected {
			r.failure = fmt.Errorf("%s, and the new Validate rejects entry %d, whose previous verdict this replica does not know: %s",
				r.change, o.index, validateRemedy)
		}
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

// reach follows each move of the Machine's index. It returns an error if Validate has failed its trial.
//
// Suppose that a write is acknowledged, and the node restarts with a stricter Validate. The replay would drop that write silently.
func (r *results) reach(index uint64) error {
	if r == nil {
		return nil
	}
	if r.previous != nil && !r.replayed && index >= r.previous.end().index {
		r.replayed = true
		r.failure = cmp.Or(r.failure, r.endReplay())
	}
	return r.failure
}

// endReplay judges part 1.
func (r *results) endReplay() error {
	end := r.previous.end()
	otherResults := r.sum.results != end.sum.results
	// The entries differ if a peer's snapshot has cut the replay short, or if the log is another one. No verdict is then known.
	known := r.previous.hasVerdicts && r.sum.stamps == end.sum.stamps
	otherVerdicts := known && r.sum.verdicts != end.sum.verdicts
	switch {
	case r.change != "" && otherVerdicts:
		return fmt.Errorf("%s, and the new Validate gives a command before entry %d another verdict: %s", r.change, end.index+1, validateRemedy)
	case r.change != "" && otherResults && !known:
		return fmt.Errorf("%s, and the new Validate gives a command before entry %d another verdict or error text: %s",
			r.change, end.index+1, validateRemedy)
	case r.rechecking && otherVerdicts:
		return fmt.Errorf("kv.Config.Validate gives a command before entry %d another verdict than in the last run: %s", end.index+1, verdictRemedy)
	}
	r.rechecking = false
	r.otherTexts = otherResults && (known || !r.previous.hasVerdicts)
	return nil
}

// reportReplay reports once that part 1 has given other results.
func (a *Applier) reportReplay() {
	r := a.cfg.Machine.results
	if r == nil || !r.takeOtherTexts() {
		return
	}
	if r.previous.hasVerdicts {
		a.reportResults(r.begun+1, r.previous.end().index, a.cfg.Node)
		return
	}
	a.cfg.Log.Warn("the replay gives other results than the last run, which was of release 7; "+
		"if the verdicts of kv.Config.Validate have changed, start the previous program now", "node", a.cfg.Node)
}

func (r *results) takeOtherTexts() bool {
	other := r.otherTexts
	r.otherTexts = false
	return other
}

// hasSnapshotSince reports whether a snapshot of this run may hold the effect of an entry.
func (r *results) hasSnapshotSince(index uint64) bool {
	return len(r.marks) > 0 && r.marks[len(r.marks)-1].index >= index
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
	r.begun = index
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
	// Without one order of the commands, neither the replay nor a comparison proves anything.
	if a.cfg.Leader == nil || a.cfg.Leader.Compare == nil {
		return
	}
	var previous *previousRun
	if a.staleResults {
		previous = a.loadResults()
	}
	m.results = &results{started: a.wall(), fresh: fresh, replayed: fresh, previous: previous}
}

// wall reads the clock by which this node would stamp entries.
// By another clock, an old entry could pass for new and end a trial early. A write could then be lost; see results.beforeChange.
func (a *Applier) wall() time.Time {
	if l := a.cfg.Leader; l != nil && l.Wall != nil {
		return l.Wall()
	}
	return time.Now()
}
