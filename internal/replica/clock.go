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
type Clock struct {
	stamp int64     // the largest that this node knows
	at    time.Time // when this node learned of it
}

const (
	// maxAhead is by how much the log's clock may be ahead of the leader's wall clock and wait for it.
	maxAhead = time.Second
	// slower is the part of the time that the log's clock loses while it is further ahead.
	slower = 16
)

// Read returns the log's clock at now, by this node's wall clock.
func (c *Clock) Read(now time.Time, wall int64) int64 {
	if wall >= c.stamp-int64(maxAhead) {
		return max(wall, c.stamp)
	}
	ran := max(0, now.Sub(c.at))
	return c.stamp + int64(ran-ran/slower)
}

// See notes a stamp.
func (c *Clock) See(now time.Time, stamp int64) {
	if stamp > c.stamp {
		c.stamp, c.at = stamp, now
	}
}

// Stamp returns the stamp for the entries that a leader appends now.
func (c *Clock) Stamp(now time.Time, wall int64) int64 {
	c.See(now, c.Read(now, wall))
	return c.stamp
}

// latestWall is the latest time that is taken from a wall clock. The log's clock can go on beyond it until the year 2262, so
// that no wrong wall clock stops it.
var latestWall = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// StampOf is a wall clock as a stamp. A clock outside 1970 to 2200 stands still at its end.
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
	now, wall := c.now(), StampOf(c.wall())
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
