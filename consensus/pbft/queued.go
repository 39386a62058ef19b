package pbft

import (
	"time"

	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/valid"
)

// On a saturated link a long request or batch takes longer than the timeouts. Copies would delay it further, and a new primary
// would be no faster. So the timeouts grow with the bytes that are waiting. They do not adapt to measurements, which a
// Byzantine replica could stretch.

// primaryIsHeard reports whether messages of the primary have arrived within a timeout.
func (c *Core) primaryIsHeard() bool {
	return c.now.Before(c.peers[c.group.primary(c.view)].heard.Add(c.cfg.ViewTimeout))
}

// allowForTransfer postpones a deadline for the primary by the time that the waiting requests may need. A silent primary gets
// no more time, so a crash is noticed as soon as without a load.
func (c *Core) allowForTransfer(deadline time.Time) time.Time {
	bytes := 0
	for i := range c.pools {
		for _, q := range c.pools[i].requests {
			bytes += q.bytes
		}
	}
	// The next batch needs one request on the way to the primary, and the batches in flight on the way back.
	messages := 1 + c.cfg.MaxInflight
	extended := deadline.Add(resend.DefaultTransfer(min(bytes, messages*valid.Clamp(c.cfg.MaxCommandBytes, messages))))
	if silent := c.peers[c.group.primary(c.view)].heard.Add(c.cfg.ViewTimeout); !c.isPrimary() && silent.Before(extended) {
		extended = silent
	}
	if extended.Before(deadline) {
		return deadline
	}
	return extended
}

// mayRepeat reports whether a replica may get a copy of batches that were sent at some time. The original, or the last copy,
// may still be on the link.
func (c *Core) mayRepeat(to, bytes int, sent time.Time) bool {
	return resend.IsShort(bytes) || !c.now.Before(sent.Add(resend.DefaultTransfer(bytes))) && !c.now.Before(c.peers[to].busyUntil)
}

// sendCopy sends a replica a message with batches.
func (c *Core) sendCopy(to int, payload []byte) {
	if d := resend.DefaultTransfer(len(payload)); d > 0 {
		c.peers[to].busyUntil = c.now.Add(d)
	}
	c.out.Send(c.group.ids[to], payload)
}
