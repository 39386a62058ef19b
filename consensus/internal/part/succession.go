package part

import "time"

// Reminder schedules the repeats of a message that hands the leadership over. No response confirms such a message, and its loss
// would stop all writes for an election timeout. The zero value has no repeat due.
type Reminder struct {
	due   Instant
	pause time.Duration
	left  int
}

// reminders is the number of repeats. The pause doubles each time, and all pauses together stay below one election timeout.
const reminders = 5

// Begin follows the first message.
func (r *Reminder) Begin(now Instant, electionTimeout time.Duration) {
	pause := electionTimeout >> reminders
	*r = Reminder{due: now + pause, pause: pause, left: reminders}
}

// End cancels the remaining repeats.
func (r *Reminder) End() { r.left = 0 }

// Due returns the time of the next repeat, or Never.
func (r *Reminder) Due() Instant {
	if r.left == 0 {
		return Never
	}
	return r.due
}

// Next follows a repeat, and schedules the next repeat.
func (r *Reminder) Next(now Instant) {
	r.left--
	r.pause *= 2
	r.due = now + r.pause
}

// Lag tells a state machine that is far behind from a state machine that is merely busy. It counts time, not entries, because under
// load every state machine lacks some committed entries. The zero value has no lag.
type Lag struct {
	goal uint64  // a commit index that the state machine has not reached; 0 if it has caught up
	due  Instant // a healthy state machine reaches the goal by then
	late bool    // the lag began before this goal was set
}

// LagLimit returns the longest time that a healthy state machine takes to reach a commit index.
func LagLimit(electionTimeout time.Duration) time.Duration { return electionTimeout / 4 }

// Note takes the indexes at the end of a batch.
func (l *Lag) Note(now Instant, applied, committed uint64, electionTimeout time.Duration) {
	switch {
	case applied >= committed:
		*l = Lag{}
	case applied >= l.goal:
		// A node that has just started replays entries of an unknown age.
		replays := now < electionTimeout
		l.late = replays || l.overdue(now)
		l.goal = committed
		l.due = now + LagLimit(electionTimeout)
	}
}

// Long reports whether the state machine is far behind. As the leader, its node could answer no call for a long time.
func (l *Lag) Long(now Instant) bool { return l.late || l.overdue(now) }

func (l *Lag) overdue(now Instant) bool { return l.goal != 0 && now > l.due }
