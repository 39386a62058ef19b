package replica

import (
	"context"
	"slices"
	"time"
)

// Leader holds the functions by which an Applier proposes entries of its own.
type Leader struct {
	// State returns the log's clock, and whether this node leads. The result upgraded says that every member knows the
	// command that sets the limits of the application.
	State func() (clock time.Time, leads, upgraded bool)
	// Wall returns the node's wall clock. It is needed only if the node can lead.
	Wall func() time.Time
	// Propose proposes a command, which is empty for a tick. Unless it returns an error, the protocol calls
	// Applier.Answered when the proposal has its answer.
	Propose func(command []byte) error
	// Compare is the CompareStates of the Node. It is needed only if the node can lead, and not in a simulation.
	Compare func(context.Context) error
}

// Consent is an event of a Byzantine group: it says whether enough replicas would vote for the limits of this replica. While
// they would, the replica proposes its limits, even if it does not lead. A group without a leader gives it to one replica.
type Consent bool

// ticker is the state of those proposals.
type ticker struct {
	consent Consent
	agreed  *Agreed   // nil before that event
	pending bool      // a proposal has no answer yet
	last    time.Time // the log's clock at the last proposal
	armed   time.Time // the log's clock for which the earliest timer is set; zero if none is set
	ahead   time.Time // since this time of the log's clock, that clock is ahead of the wall clock; zero if it is not
}

// staysAhead reports whether the log's clock has been ahead for the time of probation. A machine may boot with a stale wall
// clock, which must not pass for the correction of a leap.
func (t *ticker) staysAhead(clock time.Time, by time.Duration) bool {
	if by <= aheadTick {
		t.ahead = time.Time{}
		return false
	}
	if t.ahead.IsZero() {
		t.ahead = clock
	}
	return clock.Sub(t.ahead) >= probation
}

// longestTimer is when a deadline is looked at again at the latest, because the wall clock may have jumped.
const longestTimer = 10 * time.Second

// aheadTick is the longest time between two entries while the log's clock is that far ahead of the wall clock. Then only the log can tell
// a restarted node how much time has passed.
const aheadTick = time.Minute

// Answered says that the proposal of Leader.Propose has its answer. Any goroutine may call it.
func (a *Applier) Answered() { a.Put(func() { a.ticker.pending = false }) }

// tick proposes the limits or the rules of the application, or a tick, if this node may and one is due. Else it sets a timer.
func (a *Applier) tick() {
	t := &a.ticker
	if !a.cfg.Machine.Proposes() || a.cfg.Leader == nil || !a.cfg.Machine.current() {
		return // before the clocks are read: this runs for every batch
	}
	clock, leads, upgraded := a.cfg.Leader.State()
	settles, upgrades := leads && upgraded || bool(t.consent), t.agreed != nil && (leads && upgraded || t.agreed.Leaderless)
	if t.pending || !leads && !settles && !upgrades {
		return
	}
	command, at := a.next(clock, settles, upgrades, leads)
	if at.IsZero() {
		return
	}
	if wait := at.Sub(clock); wait > 0 {
		a.arm(at, wait)
		return
	}
	t.last = clock
	t.pending = a.cfg.Leader.Propose(command) == nil
}

// next returns the next proposal and its time. The limits go first.
func (a *Applier) next(clock time.Time, settles, upgrades, ticks bool) (command []byte, at time.Time) {
	a.lock()
	defer a.unlock()
	m := a.cfg.Machine
	if settles && m.Settle != nil {
		command = m.Settle()
	}
	if command == nil && upgrades && m.Upgrade != nil {
		command = m.Upgrade()
	}
	if command != nil {
		return command, a.ticker.last.Add(minTick)
	}
	if !ticks || m.Deadline == nil {
		return nil, time.Time{}
	}
	ahead := clock.Sub(a.cfg.Leader.Wall())
	if a.ticker.staysAhead(clock, ahead) && m.ClockAhead != nil {
		if command = m.ClockAhead(ahead); command != nil {
			return command, a.ticker.last.Add(minTick)
		}
	}
	at = m.TickAt(a.ticker.last)
	mark := slices.MaxFunc([]time.Time{a.ticker.last, m.last}, time.Time.Compare).Add(aheadTick)
	if (at.IsZero() || mark.Before(at)) && ahead > aheadTick {
		at = mark
	}
	return nil, at
}

// arm sets a timer, unless an earlier timer is set. Thus a deadline that keeps moving away costs few timers.
func (a *Applier) arm(at time.Time, wait time.Duration) {
	t := &a.ticker
	if !t.armed.IsZero() && !at.Before(t.armed) {
		return
	}
	t.armed = at
	a.After(min(wait, longestTimer), func() {
		if t.armed.Equal(at) {
			t.armed = time.Time{}
		}
	})
}
