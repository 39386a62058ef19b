package consensus

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// One entry is stamped by a clock that is ahead. What the log's clock ends later ends in time all the same.
func TestOneClockThatIsAheadDelaysNoDeadline(t *testing.T) {
	for _, ahead := range []time.Duration{time.Hour, 100 * 365 * 24 * time.Hour, 280 * 365 * 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var skew atomic.Int64
			r := newRig(t, Config{SessionTTL: time.Minute, Clock: func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }})
			synctest.Wait() // the node believes the time that it reads first
			skew.Store(int64(ahead))
			r.mustPropose(t, 1)
			time.Sleep(16 * time.Minute) // a large leap counts only after some time
			r.mustPropose(t, 1)
			synctest.Wait()
			skew.Store(0)

			for range 10 {
				begin := time.Now()
				r.mustExpireAfter(t, "10s")
				for r.sm.ticks.Load() == 0 {
					time.Sleep(100 * time.Millisecond)
				}
				r.sm.ticks.Store(0)
				assert.InDelta(t, 10, time.Since(begin).Seconds(), 2, "with a clock that was %v ahead", ahead)
			}
			id := r.mustOpen(t)
			time.Sleep(66 * time.Second)
			_, err := r.ProposeAs(t.Context(), Tag{id, 1, 1}, []byte("1"))
			require.ErrorIs(t, err, ErrSessionExpired)
		})
	}
}
