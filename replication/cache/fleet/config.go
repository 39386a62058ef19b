package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/internal/views"
)

// Coherence says how copies follow a write.
type Coherence uint8

// The kinds of coherence.
const (
	Invalidate Coherence = iota // a write removes all copies before it returns
	Update                      // as Invalidate, and each sharer gets the new value without waiting for a reader
	Timed                       // a write goes to the home alone; each copy ends after its TTL
)

// String returns "invalidate", "update" or "timed".
func (c Coherence) String() string {
	if c > Timed {
		return fmt.Sprintf("coherence(%d)", uint8(c))
	}
	return [...]string{"invalidate", "update", "timed"}[c]
}

const (
	maxNodes        = 256
	maxKeyBytes     = 4096 // also of a tag
	maxTags         = 32
	maxValueBytes   = 4 << 20
	smallValueBytes = 512 // sending such a value twice costs less than another round trip
	maxErrorBytes   = 2048
	maxPending      = 1 << 14 // calls of one node, and requests that wait at one home
	maxPendingBytes = 64 << 20

	// The pauses after the failed renewals of a stale value.
	firstRetry   = 100 * time.Millisecond
	longestRetry = 10 * time.Second

	renewalsPerTerm = 4
	minLease        = 10 * time.Millisecond // the grid of the timers of a host
	forever         = 50 * 365 * 24 * time.Hour
)

// CoreConfig configures a Core. The fields without a comment mean the same as in [Config].
type CoreConfig struct {
	ID      coterie.NodeID
	Seed    uint64 // required; another one for each node and each start
	Stores  bool   // a Set emits a Job that writes to the store
	Cancels bool   // the driver obeys [JobCancelled]; without that, a Store may overwrite a Set at the next home

	Coherence               Coherence
	MaxBytes                int64
	Policy                  cache.Policy
	TTL, Stale, NotFoundTTL time.Duration
	Lease, FallbackAfter    time.Duration
	ClockDrift              float64
	HotAfter                int
}

// complete sets the defaults and names the wrong fields.
func (c *CoreConfig) complete() error {
	c.Lease = cmp.Or(c.Lease, 2*time.Second)
	c.ClockDrift = cmp.Or(c.ClockDrift, 0.05)
	c.HotAfter = cmp.Or(c.HotAfter, 2)
	c.Policy = cmp.Or(c.Policy, cache.TinyLFU)
	v := valid.New("fleet: Config.")
	v.Require(c.ID != "" && len(c.ID) <= views.MaxIDBytes, "ID has %d bytes, not 1 to %d", len(c.ID), views.MaxIDBytes)
	v.Require(c.Seed != 0, "Seed is 0")
	v.Require(c.Coherence <= Timed, "Coherence is the unknown %v", c.Coherence)
	v.Require(c.MaxBytes > 0, "MaxBytes is %d; it must be positive", c.MaxBytes)
	v.Require(slices.Contains(cache.Policies(), c.Policy), "Policy is %q, not one of %v", c.Policy, cache.Policies())
	v.Require(c.TTL >= 0, "TTL is negative")
	v.Require(c.Stale >= 0, "Stale is negative")
	v.Require(c.NotFoundTTL >= 0, "NotFoundTTL is negative")
	v.Require(c.FallbackAfter >= 0, "FallbackAfter is negative")
	v.Unit("TTL", c.TTL)
	v.Unit("FallbackAfter", c.FallbackAfter)
	v.Require(c.HotAfter <= 15, "HotAfter is %d, over 15", c.HotAfter)
	v.Require(c.ClockDrift > 0 && c.ClockDrift <= 0.4, "ClockDrift is %v, not from 0 to 0.4", c.ClockDrift)
	v.Require(c.Lease <= time.Hour, "Lease is %v, over an hour", c.Lease)
	shortest := c.atMost(c.surely(c.atMost(c.Lease) - c.Lease/renewalsPerTerm))
	v.Require(shortest >= minLease, "Lease of %v leaves a copy %v at a ClockDrift of %v; it must leave %v",
		c.Lease, shortest, c.ClockDrift, minLease)
	if c.Coherence == Timed {
		v.Require(c.TTL != 0, "TTL is 0; Timed needs one")
		v.Require(c.Stale == 0, "Stale must be 0, because Timed serves nothing beyond its TTL")
		v.Require(c.NotFoundTTL <= c.TTL, "NotFoundTTL is over the TTL of Timed")
	}
	c.TTL, c.Stale, c.NotFoundTTL = min(cmp.Or(c.TTL, forever), forever), min(c.Stale, forever), min(c.NotFoundTTL, forever)
	return v.Err()
}

// Each node corrects for its own clock. Messages carry durations of true time.

// atMost returns a duration of the local clock that lasts at most d of true time.
func (c *CoreConfig) atMost(d time.Duration) time.Duration {
	return time.Duration(float64(d) * (1 - c.ClockDrift))
}

// atLeast returns a duration of the local clock that lasts at least d of true time.
func (c *CoreConfig) atLeast(d time.Duration) time.Duration {
	return time.Duration(float64(d) * (1 + c.ClockDrift))
}

// surely returns the least true time that passes during d of the local clock.
func (c *CoreConfig) surely(d time.Duration) time.Duration {
	return time.Duration(float64(d) / (1 + c.ClockDrift))
}

// retry is the time after which a node repeats an unanswered message.
func (c *CoreConfig) retry() time.Duration { return min(c.Lease/8, 250*time.Millisecond) }

// pulse is the time between two Ticks while work is open. A Get that may fall back asks for a sign of life so often.
func (c *CoreConfig) pulse() time.Duration {
	if c.FallbackAfter == 0 {
		return c.retry()
	}
	return min(c.retry(), max(c.FallbackAfter/4, minLease))
}

// timeout is the silence after which a home assumes that a caller has given up. A caller repeats its request at least
// three times within it.
func (c *CoreConfig) timeout() time.Duration { return 12 * c.retry() }

func checkSizes(key string, value []byte, tags []string) error {
	longest := len(key)
	for _, tag := range tags {
		longest = max(longest, len(tag))
	}
	switch {
	case longest > maxKeyBytes:
		return fmt.Errorf("a key or tag of %d bytes is %w; the limit is %d", longest, coterie.ErrTooLarge, maxKeyBytes)
	case len(value) > maxValueBytes:
		return fmt.Errorf("a value of %d bytes is %w; the limit is %d", len(value), coterie.ErrTooLarge, maxValueBytes)
	case len(tags) > maxTags:
		return fmt.Errorf("a list of %d tags is %w; the limit is %d", len(tags), coterie.ErrTooLarge, maxTags)
	}
	return nil
}
