//go:build !linux

package consensus

import (
	"syscall"
	"time"
)

// limitStall returns no Control, so a dead connection lasts until the timeout of the attempt.
func limitStall(time.Duration) func(string, string, syscall.RawConn) error { return nil }
