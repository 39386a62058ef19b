package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// The log's clock waits for wall clocks that are a little behind it, and slows down for those that are far behind.
func TestLogClock(t *testing.T) {
	var c Clock
	start := time.Unix(1000, 0)
	wall := func(d time.Duration) int64 { return StampOf(start.Add(d)) }
	c.See(start, wall(0))
	assert.Equal(t, wall(time.Minute), c.Read(start, wall(time.Minute)), "follows a wall clock that is ahead")
	assert.Equal(t, wall(0), c.Read(start.Add(time.Minute), wall(-maxAhead)), "waits")
	assert.Equal(t, wall(15*time.Second), c.Read(start.Add(16*time.Second), wall(-time.Hour)))
	c.See(start.Add(time.Minute), wall(-time.Second))
	assert.Equal(t, wall(0), c.Read(start, wall(0)), "never goes back")
	assert.Equal(t, wall(0), c.Read(start.Add(-time.Minute), wall(-time.Hour)))
}

func TestLeapOfAWallClockCountsAfterItsProbation(t *testing.T) {
	const month = 30 * 24 * time.Hour
	start := time.Unix(1000, 0)
	wall := func(d time.Duration) int64 { return StampOf(start.Add(d)) }
	var c Clock
	stamp := func(at, ahead time.Duration) int64 { return c.Stamp(start.Add(at), wall(at+ahead)) }
	assert.Equal(t, wall(0), stamp(0, 0))
	assert.Equal(t, wall(time.Second), stamp(time.Second, month))
	assert.Equal(t, wall(probation), stamp(probation, month))
	assert.Equal(t, wall(time.Hour), stamp(time.Hour, 0), "corrected in time")
	assert.Equal(t, wall(2*time.Hour), stamp(2*time.Hour, month), "another leap has its own probation")
	assert.Equal(t, wall(2*time.Hour+probation+month), stamp(2*time.Hour+probation, month))
	assert.Equal(t, wall(3*time.Hour+month+maxLeap), stamp(3*time.Hour, month+maxLeap), "a small leap")

	for name, pause := range map[string]time.Duration{"follower": time.Second, "replay": time.Millisecond} {
		c = Clock{}
		for i := range time.Duration(10) {
			c.See(start.Add(i*pause), wall(i*time.Second))
		}
		want := map[string]int64{"follower": wall(10 * time.Second), "replay": wall(10*time.Second + month)}[name]
		assert.Equal(t, want, stamp(10*time.Second, month), name)
	}
}
