package resource

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestBlockedCallsDoNotHoldUpOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		var made atomic.Int64
		c := &calls{serve: func(call Call) {
			made.Add(1)
			switch call.Method {
			case Prepare: // returns at once
			case Abort:
				<-gate
			case Commit:
				runtime.Goexit() // as testing.T.FailNow does in a user's resource
			}
		}}
		for i := range 3000 {
			c.add(Call{Method: Method(i % 3)})
		}
		synctest.Wait()
		require.EqualValues(t, 3000, made.Load())
		close(gate)
		c.wg.Wait()
	})
}

func TestCallsThatReturnAtOnceShareGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // a second processor would take each call as it comes
	const batch = 1000
	c := &calls{serve: func(Call) {}}
	allocations := testing.AllocsPerRun(10, func() {
		for range batch {
			c.add(Call{})
		}
		c.wg.Wait()
	})
	require.Less(t, allocations, float64(batch/10), "each new goroutine allocates")
}
