package testkit

import (
	"bytes"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// RequireCrowdWaitsApart checks that concurrent calls of read queue by crowd.Mutex.LockBehind while a store's mutex is locked.
// It reads the stacks, because a measured delay would depend on the scheduler. The test must not be parallel.
func RequireCrowdWaitsApart(t *testing.T, store sync.Locker, read func()) {
	t.Helper()
	const readers = 8
	var all sync.WaitGroup
	defer all.Wait()
	store.Lock()
	defer store.Unlock()
	for range readers {
		all.Go(read)
	}
	stacks := make([]byte, 4<<20)
	require.Eventually(t, func() bool {
		return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte(".LockBehind(")) == readers
	}, time.Minute, time.Millisecond)
}
