package crowd

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLockOvertakesTheWaitingCrowd(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the system cannot then pause one side while the other side runs
	const members = 1000
	var m Mutex
	var arrived, all sync.WaitGroup
	var served, place int
	m.Lock()
	for range members {
		arrived.Add(1)
		all.Go(func() {
			arrived.Done()
			m.LockBehind()
			defer m.Unlock()
			served++
			for began := time.Now(); place == 0 && time.Since(began) < 100*time.Microsecond; { // the work of a watcher
				runtime.Gosched()
			}
		})
	}
	arrived.Wait()
	go m.Unlock()
	m.Lock()
	place = served + 1
	m.Unlock()
	all.Wait()
	require.Less(t, place, members/4)
	require.Equal(t, members, served)
}
