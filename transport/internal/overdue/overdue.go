// Package overdue finds a Core that keeps asking for a Tick at a time that has passed, although the Tick does nothing.
// The host and the simulator both use it, so that they agree on such a Core.
package overdue

import (
	"time"

	"github.com/coterie-go/coterie"
)

// Limit is the number of idle Ticks after which a Core counts as spinning.
const Limit = 500

// Counter counts the idle Ticks of one Core. A Tick is idle if its batch saves, sends and emits nothing, and asks for a
// Tick that is due already. The zero value is ready to use.
type Counter struct {
	idle int           // the idle Ticks since the Core last waited or caught up
	lag  time.Duration // the time from the latest Ready.Wake to its Tick's batch
}

// Ticked takes the Ready of a batch with a Tick at now. If the Tick was idle, it returns the number of idle Ticks so far.
// Otherwise it returns 0.
//
// The count restarts when the Core asks for a later time than now, or lags less than before, as a periodic timer does
// after a pause. Effects do not restart it: one timer of a Core may spin while another timer sends heartbeats.
func (c *Counter) Ticked(now time.Time, ready *coterie.Ready) (idle int) {
	if ready.Wake.IsZero() || ready.Wake.After(now) {
		*c = Counter{}
		return 0
	}
	before := c.lag
	c.lag = now.Sub(ready.Wake)
	switch {
	case c.lag < before:
		c.idle = 0
	case len(ready.Save)+len(ready.Send)+len(ready.Events) > 0:
		return 0
	default:
		c.idle++
	}
	return c.idle
}

// Spinning reports whether the Core has had Limit idle Ticks and asks for a time in the past. A Core that asks for the
// time of the Tick itself does not spin: it may do long work in small steps.
func (c *Counter) Spinning() bool { return c.idle >= Limit && c.lag > 0 }
