package replica

import (
	"sync"
	"time"
)

// Clock is a node's estimate of the log's clock. A leader stamps entries by it. The zero value is ready, and is not
// safe for concurrent use.
//
// The log's clock follows the leader's wall clock, and never goes back. One leader whose wall clock is ahead brings it
// ahead for good. If it then stood still until the other wall clocks had caught up, no lease would end for so long.
// Therefore it goes on by the leader's monotonic clock, a little slower, until the wall clocks have caught up.
//
// A leap ahead cannot be taken back, and ends all deadlines on its way. So a wall clock that is suddenly far ahead of the
// monotonic clock, or of the running log, counts only when it has stayed there for some time.
type Clock struct {
	reading           // the largest stamp that this node knows
	trusted reading   // the last time that was believed
	pace    reading   // since this stamp of another leader, the log has kept pace with the monotonic clock
	leapt   time.Time // since then the wall clock is doubted; zero while it is believed
}

// reading is a time in Unix nanoseconds, and the moment at which this node learned of it.
type reading struct {
	stamp int64
	at    time.Time
}

// ran returns the time since the reading, which is 0 if there is none.
func (r reading) ran(now time.Time) time.Duration {
	if r.at.IsZero() {
		return 0
	}
	// A negative time would let Read return less than the last stamp, so the log's clock would go back.
	return max(0, now.Sub(r.at))
}

const (
	// maxAhead is by how much the log's clock may be ahead of the leader's wall clock and wait for it.
	maxAhead = time.Second
	// slower is the part of the time that the log's clock loses while it is further ahead.
	slower = 16
	// maxLeap is the largest leap of a wall clock that counts at once. A wrong time zone stays below it, and so does a
	// machine that was suspended for a night. A true leap must not wait, because it ages the entries of its probation too.
	maxLeap = 25 * time.Hour
	// probation is the time after which a larger leap counts.
	probation = 15 * time.Minute
	// inStep is for how long stamps must keep pace to be current. A replay and a catch-up are faster.
	inStep = 5 * time.Second
)

// Read returns the log's clock at now, by this node's wall clock.
func (c *Clock) Read(now time.Time, wall int64) int64 {
	wall = c.believe(now, wall)
	if wall >= c.stamp-int64(maxAhead) {
		// A new leader's wall clock may be a little behind. Without max, its entries would be older than their predecessors.
		return max(wall, c.stamp)
	}
	ran := c.ran(now)
	return c.stamp + int64(ran-ran/slower)
}

// believe returns the wall clock, without a leap that is on probation.
func (c *Clock) believe(now time.Time, wall int64) int64 {
	expected := c.trusted.stamp + int64(c.trusted.ran(now))
	if c.leaps(now, wall, expected) {
		if c.leapt.IsZero() {
			c.leapt = now
		}
		// See leaps for the failure if the leap counted at once.
		if now.Sub(c.leapt) < probation {
			return expected
		}
	}
	c.trusted = reading{wall, now}
	c.leapt = time.Time{}
	return wall
}

// leaps reports whether the wall clock is far ahead of both its expected time and the log's clock.
//
// Suppose that a leader's wall clock is a year ahead for a minute. One entry with that stamp would end all leases and sessions,
// and the log's clock could not go back.
func (c *Clock) leaps(now time.Time, wall, expected int64) bool {
	if c.trusted.at.IsZero() {
		return false
	}
	logClock := c.stamp + int64(c.ran(now))
	return wall-max(expected, logClock) > int64(maxLeap)
}

// See notes the stamp of an entry.
func (c *Clock) See(now time.Time, stamp int64) {
	// An older entry, as in a replay, must not turn the clock back. This node would stamp new entries before the committed ones.
	if stamp <= c.stamp {
		return
	}
	c.reading = reading{stamp, now}
	switch ran := c.pace.ran(now); {
	// The stamps of a replay are old. If the node trusted them, it would take its correct wall clock for a leap.
	case c.pace.at.IsZero(), (time.Duration(stamp-c.pace.stamp) - ran).Abs() > maxAhead:
		c.pace = c.reading
	case ran >= inStep:
		c.pace = c.reading
		c.trusted = c.reading
		c.leapt = time.Time{}
	}
}

// Stamp returns the stamp for the entries that a leader appends now.
func (c *Clock) Stamp(now time.Time, wall int64) int64 {
	if stamp := c.Read(now, wall); stamp > c.stamp {
		c.reading = reading{stamp, now}
	}
	return c.stamp
}

// latestWall is the latest time that is taken from a wall clock. The log's clock can go on beyond it until the year 2262, so
// that no wrong wall clock stops it.
var latestWall = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// StampOf is a wall clock as a stamp. A clock outside 1970 to 2200 stands still at its end.
//
// UnixNano is negative before 1970, and overflows in 2262. The replicas would skip each command with a negative stamp as malformed.
func StampOf(wall time.Time) int64 {
	switch {
	case wall.Unix() < 0:
		return 0
	case wall.After(latestWall):
		return latestWall.UnixNano()
	}
	return wall.UnixNano()
}

// SharedClock is a Clock that reads the node's clocks itself. It is safe for concurrent use.
type SharedClock struct {
	wall, now func() time.Time
	mu        sync.Mutex
	clock     Clock
}

// NewSharedClock returns the log's clock of a node with that wall clock. The simulator is nil outside of simulations.
func NewSharedClock(wall func() time.Time, simulator *Simulator) *SharedClock {
	if simulator != nil { // a simulated node has no second clock
		return &SharedClock{wall: wall, now: wall}
	}
	return &SharedClock{wall: wall, now: time.Now}
}

// Read is Clock.Read.
func (c *SharedClock) Read() time.Time { return c.by((*Clock).Read) }

// Stamp is Clock.Stamp.
func (c *SharedClock) Stamp() time.Time { return c.by((*Clock).Stamp) }

func (c *SharedClock) by(method func(c *Clock, now time.Time, wall int64) int64) time.Time {
	now := c.now()
	wall := StampOf(c.wall())
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Unix(0, method(&c.clock, now, wall))
}

// See notes the stamp of a committed entry.
func (c *SharedClock) See(stamp int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if stamp > c.clock.stamp { // on the leader no clock is read
		c.clock.See(c.now(), stamp)
	}
}
