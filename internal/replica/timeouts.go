package replica

import (
	"cmp"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

const (
	defaultTimeout = time.Second
	// century is the longest election timeout that stays as it is. The timer adds two timeouts and more to a clock reading.
	century = 100 * 366 * 24 * time.Hour
)

// Timeouts fills in the defaults of an election timeout and its heartbeat interval, and replaces values that would overflow.
func Timeouts(election, heartbeat time.Duration) (time.Duration, time.Duration) {
	election = cmp.Or(election, defaultTimeout)
	// A voter supports no candidate until its own timeout has passed, and it may have the only complete log.
	// So a timeout of years would prevent each failover. The node only waits much longer than its peers.
	if election > century {
		election = 10 * defaultTimeout
		heartbeat = min(cmp.Or(heartbeat, defaultTimeout/10), election/2)
	}
	if valid.Clamp(heartbeat, 2) < heartbeat {
		heartbeat = election / 2
	}
	return election, cmp.Or(heartbeat, election/10)
}

// BootstrapDelay is how long a single voter with Config.Join listens before it bootstraps. Its cluster may have grown since its
// Config was written. A member campaigns within two election timeouts, and connects within a second.
func BootstrapDelay(electionTimeout time.Duration) time.Duration {
	return time.Second + 2*electionTimeout
}
