package membership

import "time"

// Estimator is a failure detector for one peer, based on heartbeat arrival times. Package phi has several
// implementations. It is not safe for concurrent use.
type Estimator interface {
	// Heartbeat records the arrival of a heartbeat.
	Heartbeat(at time.Time)
	// Level returns the suspicion level at a given time. The level starts at 0, and the peer is suspected at 1 or more. It is
	// 0 before the first heartbeat.
	Level(at time.Time) float64
	// Deadline returns the time at which Level reaches 1 if no further heartbeat arrives. It is zero before the first
	// heartbeat.
	Deadline() time.Time
}
