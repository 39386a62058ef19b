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
