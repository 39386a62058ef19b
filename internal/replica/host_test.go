package replica

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// runningHost is a host that has not stopped.
type runningHost struct{}

func (runningHost) Done() <-chan struct{} { return nil }
func (runningHost) Err() error            { return nil }
func (runningHost) Close() error          { return nil }

func TestErrIsSetBeforeTheCallsFail(t *testing.T) {
	a := &Applier{cfg: Config{Machine: new(Machine)}, threads: newThreads(nil)}
	a.threads.host = runningHost{}
	var seen error
	a.cfg.Stopped = func(error) { seen = a.Err() }
	broken := errors.New("disk on fire")
	a.stop(broken)
	require.ErrorIs(t, seen, broken)
}
