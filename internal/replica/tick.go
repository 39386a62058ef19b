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
	// Leads is the same result of State, but reads no clock. Only [Applier.Audit] needs it.
	Leads func() bool
	// Wall returns the node's wall clock. It is needed only if the node can lead.
	Wall func() time.Time
	// Propose proposes a command, which is empty for a tick. Unless it returns an error, the protocol calls
	// Applier.Answered when the proposal has its response.
	Propose func(command []byte) error
	// Compare is the CompareStates of the Node. It is needed only if the node can lead, and not in a simulation.
	Compare func(context.Context) error
}

// Consent is an event of a Byzantine group: it says whether enough replicas would vote for the limits of this replica. While
// they would, the replica proposes its limits, even if it does not lead. A group without a leader gives it to one replica.
type Consent bool

// ticker decides when the Applier proposes an entry of its own.
//
// Invariant: at most one such proposal waits for its response.
type ticker struct {
	consent Consent
	agreed  *Agreed   // nil before that event
	pending bool      // a proposal has no response yet
	last    time.Time // the log's clock at the last proposal
	armed   time.Time // the log's clock for which the earliest timer is set; zero if none is set
	ahead   time.Time // since this time of the log's clock, that clock is ahead of the wall clock; zero if it is not
}

// duties are the kinds of entries that this node may propose now.
type duties struct{ limits, rules, ticks bool }

func (t *ticker) setConsent(c Consent) { t.consent = c }

func (t *ticker) agree(a Agreed) { t.agreed = &a }

// duties takes the results of Leader.State.
func (t *ticker) duties(leads, upgraded bool) duties {
	if t.pending {
		return duties{}
	}
	// An older member may know neither command; see maySetLimits and maySwitchRules.
	leadsUpgraded := leads && upgraded
	return duties{limits: t.maySetLimits(leadsUpgraded), rules: t.maySwitchRules(leadsUpgraded), ticks: leads}
}

// maySetLimits reports whether this node may propose its limits.
//
// Suppose that a leader proposed them while b runs a release without that command. Then b would keep the limits of its Config.
// It could reject a write that the others accept.
func (t *ticker) maySetLimits(leadsUpgraded bool) bool { return leadsUpgraded || bool(t.consent) }

// maySwitchRules reports whether this node may propose the command that switches new rules on.
//
// Suppose that a proposed it while b runs a state machine without these rules. Then b would stop at that entry, or diverge after it.
func (t *ticker) maySwitchRules(leadsUpgraded bool) bool {
	if t.agreed == nil {
		return false
	}
	return leadsUpgraded || t.agreed.Leaderless
}

// proposed takes the result of Leader.Propose.
func (t *ticker) proposed(clock time.Time, err error) {
	t.last = clock
	t.pending = err == nil
}

func (t *ticker) answered() { t.pending = false }

// observe notes by how much the log's clock is ahead of the wall clock.
func (t *ticker) observe(clock time.Time, ahead time.Duration) {
	switch {
	case ahead <= aheadTick:
		t.ahead = time.Time{}
	case t.ahead.IsZero():
		t.ahead = clock
	}
}

// staysAhead reports whether the log's clock has been ahead for the time of probation.
//
// Suppose that a leader boots with a stale wall clock, which is set right a minute later. Without the wait, it would tell the
// application that the log's clock has leapt, although that clock is right.
func (t *ticker) staysAhead(clock time.Time) bool {
	return !t.ahead.IsZero() && clock.Sub(t.ahead) >= probation
}

// longestTimer is when a deadline is looked at again at the latest, because the wall clock may have jumped.
const longestTimer = 10 * time.Second

// aheadTick is the longest time between two entries while the log's clock is that far ahead of the wall clock. Then only the log can tell
// a restarted node how much time has passed.
const aheadTick = time.Minute

// Answered says that the proposal of Leader.Propose has its response. Any goroutine may call it.
func (a *Applier) Answered() { a.Put(func() { a.ticker.answered() }) }

// tick proposes the limits or the rules of the application, or a tick, if this node may and one is due. Else it sets a timer.
func (a *Applier) tick() {
	t := &a.ticker
	// A database that is ahead or half restored would answer Settle, Upgrade and Deadline for another state; see Machine.current.
	if !a.cfg.Machine.Proposes() || a.cfg.Leader == nil || !a.cfg.Machine.current() {
		return // before the clocks are read: this runs for every batch
	}
	clock, leads, upgraded := a.cfg.Leader.State()
	may := t.duties(leads, upgraded)
	if may == (duties{}) {
		return
	}
	command, at := a.next(clock, may)
	if at.IsZero() {
		return
	}
	if wait := at.Sub(clock); wait > 0 {
		t.arm(at, wait, a.After)
		return
	}
	err := a.cfg.Leader.Propose(command)
	t.proposed(clock, err)
}

// next returns the next proposal and its time. The limits go first.
func (a *Applier) next(clock time.Time, may duties) (command []byte, at time.Time) {
	a.lock()
	defer a.unlock()
	m := a.cfg.Machine
	// See ticker.maySetLimits and ticker.maySwitchRules for the members that would diverge without these two permissions.
	if may.limits && m.Settle != nil {
		command = m.Settle()
	}
	if command == nil && may.rules && m.Upgrade != nil {
		command = m.Upgrade()
	}
	if command != nil {
		return command, a.ticker.last.Add(minTick)
	}
	if !may.ticks || m.Deadline == nil {
		return nil, time.Time{}
	}
	ahead := clock.Sub(a.cfg.Leader.Wall())
	a.ticker.observe(clock, ahead)
	if a.ticker.staysAhead(clock) && m.ClockAhead != nil {
		if command = m.ClockAhead(ahead); command != nil {
			return command, a.ticker.last.Add(minTick)
		}
	}
	at = m.TickAt(a.ticker.last)
	if ahead <= aheadTick {
		return nil, at
	}
	latest := slices.MaxFunc([]time.Time{a.ticker.last, m.last}, time.Time.Compare).Add(aheadTick)
	if at.IsZero() || latest.Before(at) {
		at = latest
	}
	return nil, at
}

// arm sets a timer, unless an earlier timer is set. Thus a deadline that keeps moving away costs few timers.
func (t *ticker) arm(at time.Time, wait time.Duration, after timer) {
	if !t.armed.IsZero() && !at.Before(t.armed) {
		return
	}
	t.armed = at
	after(min(wait, longestTimer), func() {
		if t.armed.Equal(at) {
			t.armed = time.Time{}
		}
	})
}
