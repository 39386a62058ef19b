package consensus

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// applier connects a Core of this package to the runtime. A Driver and an Inline each have one.
type applier struct {
	*replica.Applier
	machine *machine
	post    func(f func(now time.Time, core Core)) // runs f with the core soon, unless the node has stopped
	applied func(outcomes []Outcome)               // follows each change of the state
}

// init makes the machine and the runtime. It completes run, which holds the parts that differ between the two.
func (a *applier) init(cfg Config, run replica.Config) (err error) {
	a.machine = newMachine(cfg)
	run.Machine = a.machine.app
	run.Directory = directory(cfg.Snapshots)
	run.Journal = cfg.Journal
	run.LogMissing = ErrLogMissing
	run.Alone = cfg.alone
	run.OwnFiles = cfg.ownFiles
	if cfg.members != nil && cfg.members.displacement.found.Configured != nil {
		run.Marks = []string{markName}
	}
	run.Log = cfg.Log
	run.Event = a.perform
	run.Capture = a.machine.capture
	run.Restore = a.machine.Restore
	run.Compact = a.compact
	run.Header = a.machine.framedHeader
	a.Applier, err = replica.New(run)
	return err
}

// route takes an event on the goroutine of the core. Chunks of snapshots do not wait for the state machine.
func (a *applier) route(event any) {
	switch e := event.(type) {
	case ReadChunk:
		a.ReadChunk(e.Name, e.Offset, e.Limit, func(data []byte, err error) {
			a.post(func(now time.Time, core Core) { core.ChunkRead(now, e.ID, data, err) })
		})
	case WriteChunk:
		a.WriteChunk(snap.File(e.Snapshot), e.Offset, e.Data, func(err error) {
			a.post(func(now time.Time, core Core) { core.ChunkWritten(now, e.ID, err) })
		})
	// With Expect, a damaged file is not sent on. Without Put, the state would lack the entries that the snapshot replaces.
	case Installed:
		a.Expect(snap.File(e.Snapshot))
		a.Put(event)
	// One queue keeps the order. A Superseded that overtook its Installed would remove the file before the state is restored.
	// A lost Refused could cost the snapshot that the journal names; see replica.catalog.mayBeReplaced.
	case Committed, ReadAt, Superseded, SnapshotDue, replica.Warning, replica.Consent, replica.Agreed, replica.Refused:
		a.Put(event)
	case Leader, Upgraded: // a tick may be due
		a.Put(event)
	}
}

// perform takes an event on the applying goroutine.
func (a *applier) perform(event any) error {
	switch e := event.(type) {
	case Committed:
		outcomes, err := a.machine.Apply(e)
		// If the replica went on after a failed entry, it would lack a command that the others have applied.
		if err != nil {
			return err
		}
		a.applied(outcomes)
	// The read waits for its index. A response now could miss an acknowledged write.
	case ReadAt:
		a.machine.ReadAt(e)
	// Without the snapshot, later entries would apply to a state that lacks the compacted commands.
	case Installed:
		// After a failed restore the state may be partial. Later entries and reads would work on a state that no other replica has.
		if err := a.Install(e.Index, snap.File(e.Snapshot)); err != nil {
			return err
		}
		a.applied(nil)
		a.resume()
	case SnapshotDue:
		if a.machine.app.Checkpoint() {
			a.Demand()
		}
	case Superseded:
		a.Supersede(e.Name)
	}
	return nil
}

// resume tells the core of the entries that a durable state machine has beyond the snapshot.
func (a *applier) resume() {
	if index := a.machine.app.Reached(); index > a.machine.Index() {
		a.post(func(now time.Time, core Core) {
			if r, ok := optional[Resumer](core); ok {
				r.Resume(now, index)
			}
		})
	}
}

func (a *applier) compact(index uint64, file snap.File, done func()) {
	a.post(func(now time.Time, core Core) { // if the node has stopped, the file is an orphan
		core.Compact(now, index, Snapshot(file))
		done() // a Close that follows does not prevent what this round saves
	})
}

// check asks the state machine about a proposal.
//
// Suppose that a command of a newer format entered the log. Each replica that does not know it would stop there or diverge.
func (a *applier) check(e *envelope, status func() coterie.Status) error {
	// A caller's command must not pass for the leader's checksums, which can stop replicas.
	if e.skipped() && replica.IsClaim(e.body) {
		return fmt.Errorf("%w: session 0", ErrSessionExpired)
	}
	if !a.needsCheck(e) {
		return nil
	}
	err := a.rejection(e.body)
	if err == nil {
		return nil
	}
	if s := status(); !a.mayReject(s) {
		return &coterie.NotLeaderError{Leader: s.Leader}
	}
	return err
}

// rejection returns the error of this node's Checker for a command, or nil.
func (a *applier) rejection(command []byte) error {
	if err := a.machine.app.CheckUnlessTick(command); err != nil {
		return fmt.Errorf("consensus: %w", err)
	}
	return nil
}

// needsCheck reports whether the body of an envelope is checked as a command of the application.
// An unchecked command could stop the replicas; see check.
func (a *applier) needsCheck(e *envelope) bool {
	if e.skipped() {
		return a.machine.app.Byzantine // elsewhere the body belongs to a comparison of the states
	}
	return e.kind != kindRestore
}

// mayReject reports whether this node may give a final rejection. If the nodes trust each other, only the leader may.
//
// Suppose that the leader runs a newer version, and a client sends a new command to a follower.
// The follower would reject a command that the leader accepts, and the client would not try again.
func (a *applier) mayReject(s coterie.Status) bool {
	return s.Leader == s.ID || a.machine.app.Byzantine
}

// ownEnvelope returns the envelope of a command that the runtime proposes.
func ownEnvelope(command []byte) *envelope {
	if len(command) == 0 {
		return &envelope{kind: kindTick}
	}
	return &envelope{kind: kindPlain, body: command}
}

// The applying goroutine calls the Driver methods from here through answerAll.

// answerApplied tells the core the last applied entry, and gives the proposers their outcomes.
func (d *driver) answerApplied(outcomes []Outcome) {
	m := d.run.machine
	mustReport := d.applied.publish(m.Index(), m.now, m.used)
	d.indexWaits.advance(m.entryIndex()) // after publish, so that a woken caller finds its entry in Status
	if mustReport {
		_ = d.host.Post(d.tell) // a stopped host needs no report
	}
	if len(outcomes) == 0 {
		return
	}
	d.responses = d.intake.answered(d.responses[:0], outcomes)
	for i := range d.responses {
		d.answer(d.responses[i].who, d.responses[i].outcome)
	}
	clear(d.responses)
}

// answerRead answers the reads that a read of the core serves.
func (d *driver) answerRead(id uint64) {
	reads := d.intake.answeredRead(id)
	defer func() {
		for _, r := range reads { // after runtime.Goexit; answerAll no longer knows these reads
			r.who.response <- Outcome{Err: errStopped}
		}
	}()
	for ; len(reads) > 0; reads = reads[1:] {
		r := reads[0]
		if inspect := r.who.inspect; inspect != nil {
			r.who.inspect = nil
			r.who.response <- Outcome{Err: inspect(d.run.machine)}
			continue
		}
		result, err := d.run.machine.Query(r.query)
		r.who.response <- Outcome{Result: result, Err: err}
	}
}

// leaderState is replica.Leader.State.
// If upgraded were true too early, a member without the new entries would diverge; see replica.ticker.maySetLimits.
func (d *driver) leaderState() (clock time.Time, leads, upgraded bool) {
	now := time.Now()
	wall := replica.StampOf(d.cfg.Clock())
	stamp, upgraded := d.intake.leaderState(now, wall, d.run.machine.now)
	return logTime(stamp), d.leads(), upgraded
}

func (d *driver) leads() bool { return d.Status().Leader == d.id }

// proposeOwn is replica.Leader.Propose.
func (d *driver) proposeOwn(command []byte) error {
	_, first, err := d.intake.propose(ownEnvelope(command), &waiter{tick: true}, false)
	if first && err == nil {
		d.postDrain()
	}
	return err
}

// answerAll answers all waiting calls of a driver that has stopped.
func (d *driver) answerAll(cause error) {
	d.intake.reject(cause)
	d.view.stop() // forwarded calls end
	d.intake.failAll()
}
