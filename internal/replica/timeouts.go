package replica

import (
	"cmp"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

const (
	defaultTimeout = time.Second
	// timeoutFactor is the largest multiple of an election timeout that a node computes. A timeout of 4.5 years still fits.
	timeoutFactor = 64
)

// Timeouts fills in the defaults of an election timeout and its heartbeat interval, and replaces values that would overflow.
func Timeouts(election, heartbeat time.Duration) (time.Duration, time.Duration) {
	election = cmp.Or(election, defaultTimeout)
	// A voter supports no candidate until its own timeout has passed, and it may have the only complete log.
	// So a timeout of years would prevent each failover. The node only waits much longer than its peers.
	if valid.Clamp(election, timeoutFactor) < election {
		election = 10 * defaultTimeout
		heartbeat = min(cmp.Or(heartbeat, defaultTimeout/10), election/2)
	}
	if valid.Clamp(heartbeat, 2) < heartbeat {
		heartbeat = election / 2
	}
	return election, cmp.Or(heartbeat, election/10)
}
