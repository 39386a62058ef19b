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

// LagWait returns the longest time for which a node postpones its first campaign, while its state machine lacks committed entries.
// As the leader it could answer no call until it has applied them, so the wait costs the callers nothing.
//
// The other nodes must get their turn within the wait. Their timeouts spread over one election timeout. An early election, after a
// handover or a closed connection, needs less.
func LagWait(electionTimeout time.Duration, early bool) time.Duration {
	if early {
		return electionTimeout / 2
	}
	return electionTimeout
}
