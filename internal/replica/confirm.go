package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

// After a change of the ValidateVersion, a comparison of the states confirms the entries that [results] cannot prove.

// divergedVersion is the stored ValidateVersion of a directory whose state is wrong under each version.
const divergedVersion = "diverged"

var errDiverged = errors.New(ValidateVersion + ` has changed before this replica had applied its whole log, and its state differs ` +
	`from the leader's: see "Change Validate" in docs/groups.md`)

const divergedRemedy = `this directory has kept the wrong state, so replace the disk of this replica; see "Change Validate" in docs/groups.md`

var errMarkedDiverged = errors.New("kv.Config.Validate has given this replica other verdicts than the leader: " + divergedRemedy)

func (r *results) markWarned() { r.warned = true }

func (r *results) comparisonBegun() { r.compareDue = false }

func (r *results) comparisonFailed() { r.compareDue = true }

func (r *results) prove() { r.unproven = false }

func (r *results) refute(cause error) { r.diverged = cause }

// outlivesRestart reports whether a restart would bring back a refuted state unnoticed. The directory must then be marked.
//
// Suppose that the directory names the new version, or has a snapshot of the wrong state. The replica stops, and is started again.
// It would not repeat the trial, and would serve the wrong state. The previous version would not correct that directory either.
func (r *results) outlivesRestart() bool { return !r.onTrial() || r.kept }

// warnUnproven reports an unproven state once, because a restart can interrupt the comparison.
func (a *Applier) warnUnproven() {
	r := a.cfg.Machine.results
	if r == nil || !r.unproven || r.warned {
		return
	}
	r.markWarned()
	a.cfg.Log.Warn("the new Validate has decided entries of the previous version; if it is looser, compare the states of the replicas",
		"node", a.cfg.Node)
}

// compareAfterChange makes a leader compare the states of all replicas once, if its ValidateVersion has changed. Byzantine
// replicas compare their states at each snapshot anyway.
//
// Without it, a replica whose looser Validate has executed a rejected write would differ unnoticed; see [results].
// If equal states give different snapshots, the comparison would stop healthy replicas.
func (a *Applier) compareAfterChange() {
	m := a.cfg.Machine
	r := m.results
	if r == nil || !r.compareDue || m.Byzantine || m.SnapshotsVary {
		return
	}
	if _, leads, _ := a.cfg.Leader.State(); !leads {
		return
	}
	r.comparisonBegun()
	a.runner.background(func() {
		if err := a.cfg.Leader.Compare(context.Background()); err != nil { // it also returns when the node stops
			a.After(time.Second, r.comparisonFailed)
		}
	})
}

// confirm takes the result of a comparison with a peer. It stops the replica if the new version explains a difference.
func (a *Applier) confirm(peer coterie.NodeID, equal bool) {
	r := a.cfg.Machine.results
	// The peer may be the wrong one. If proven replicas stopped too, one wrong leader would stop the whole group.
	if r == nil || !r.unproven {
		return
	}
	// Only an equal digest proves the state. Otherwise the replica would go on with a write that the others have rejected.
	if equal {
		r.prove()
		return
	}
	if r.outlivesRestart() {
		a.markDiverged()
	}
	r.refute(fmt.Errorf("%s: compared with %s: %w", a.cfg.Directory.Package, peer, errDiverged))
}

// markDiverged makes each later start reject the directory.
func (a *Applier) markDiverged() {
	settings := a.ownSettings()
	settings[ValidateVersion] = divergedVersion
	a.labels = []label{{settingsFile, settings.Append([]byte{settingsFormat})}}
	a.storeLabels()
}
