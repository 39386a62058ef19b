package part

import (
	"time"

	"github.com/coterie-go/coterie/internal/replica"
)

// Contact is a leader's knowledge of its quorum. The leader numbers its rounds. Every message carries the newest round,
// and every response echoes it. A response of a quorum to a round proves that no other leader had been elected when the
// round began. Reads from before the round may then be answered. The lease and the right to lead run from the beginning
// of the round.
type Contact struct {
	Confirmed uint64  // the newest round that a quorum has answered
	At        Instant // the beginning of the newest such round whose beginning is known
	Until     Instant // check-quorum: the leader resigns if no quorum has answered by then

	stamps []stamp // when rounds began, oldest first
}

type stamp struct {
	round uint64
	at    Instant
}

// NewContact begins a leadership, which a quorum must have answered within the timeout.
func NewContact(now Instant, timeout time.Duration) Contact {
	return Contact{At: Long, Until: now + timeout}
}

// Began notes that a round begins. Few rounds get a stamp, so that as many as one timeout needs are kept.
func (c *Contact) Began(round uint64, now Instant, timeout time.Duration) {
	if n := len(c.stamps); n > 0 && now-c.stamps[n-1].at < timeout/64 {
		return
	}
	c.stamps = append(c.stamps, stamp{round, now})
}

// Confirm notes that a quorum has answered a round, and reports whether that is news.
func (c *Contact) Confirm(round uint64) bool {
	if round <= c.Confirmed {
		return false
	}
	c.Confirmed = round
	n := 0
	// The stamp of an unanswered round would make the lease outlast the promises, see Leased.
	for n < len(c.stamps) && c.stamps[n].round <= round {
		c.At = c.stamps[n].at
		n++
	}
	if n > 0 {
		c.stamps = append(c.stamps[:0], c.stamps[n:]...)
	}
	return true
}

// Extend moves Until to one timeout after the last contact, or after now if it was Never. It never moves it back.
func (c *Contact) Extend(now Instant, timeout time.Duration) {
	if c.Until == Never {
		c.Until = now + timeout
	}
	c.Until = max(c.Until, c.At+timeout)
}

// Leased reports whether the lease holds: no other node can have been elected yet. Each node of a quorum has promised
// that for one timeout of its own clock. The promise began when the node heard the round, and so after the round
// began. Clocks may gain or lose the drift, a fraction.
//
// Suppose that the leader is cut off, and its clock is slow. The others elect a leader and commit a write. A longer lease would allow
// a read without that write.
func (c *Contact) Leased(now Instant, timeout time.Duration, drift float64) bool {
	return now < c.At+time.Duration(float64(timeout)*(1-drift)/(1+drift))
}

// FormerPromise is the event of a node that would campaign, but is bound by the longer timeout of an earlier incarnation.
func FormerPromise() replica.Warning {
	return replica.Warning{Text: "this node does not campaign until its previous, longer Config.ElectionTimeout has passed; a lease may rest on it"}
}
