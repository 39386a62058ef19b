package consistencytest

import (
	"io"
	"testing"
	"time"
)

// RunServiceWithin is RunService with other limits in real time.
func RunServiceWithin[N io.Closer, S, In, Out any](t *testing.T, cfg ServiceConfig[N, S, In, Out], still, check time.Duration) {
	runService(t, cfg, realLimits{still: still, check: check})
}
