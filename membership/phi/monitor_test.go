package phi

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/stretchr/testify/require"
)

func newFixedMonitor(t require.TestingT) *Monitor[coterie.NodeID] {
	m, err := NewMonitor[coterie.NodeID](MonitorConfig{New: func() Estimator {
		f, err := NewFixed(time.Second)
		require.NoError(t, err)
		return f
	}})
	require.NoError(t, err)
	return m
}

// A watcher that came later, and one that looks on from the start, end up with the same opinion of everyone.
func TestMonitorIsSafeForConcurrentUse(t *testing.T) {
	m := newFixedMonitor(t)
	var workers sync.WaitGroup
	for w := range 4 {
		workers.Go(func() {
			for i := range 500 {
				id := coterie.NodeID(fmt.Sprint("n", (i+w)%10))
				now := start.Add(time.Duration(i) * 50 * time.Millisecond)
				m.Heartbeat(id, now)
				m.Check(now)
				_, _ = m.Level(id, now), m.Peers()
				if i%50 == 0 {
					m.Remove(id)
				}
				m.Watch(func(coterie.NodeID, coterie.Liveness) {})()
			}
		})
	}
	workers.Wait()
	end := start.Add(time.Hour)
	m.Check(end)
	m.Watch(func(id coterie.NodeID, l coterie.Liveness) { require.Equal(t, coterie.Dead, l, id) })
}

// hookedEstimator calls a function before each heartbeat.
type hookedEstimator struct {
	Estimator
	hook func()
}

func (h hookedEstimator) Heartbeat(at time.Time) {
	h.hook()
	h.Estimator.Heartbeat(at)
}

func TestMonitorSurvivesThePanicOfAnEstimator(t *testing.T) {
	for call, name := range []string{"New", "first heartbeat", "second heartbeat"} {
		t.Run(name, func(t *testing.T) {
			callsLeft := -1
			hook := func() {
				if callsLeft--; callsLeft == 0 {
					panic(habittest.ErrPanic)
				}
			}
			m, err := NewMonitor[string](MonitorConfig{New: func() Estimator {
				hook()
				return hookedEstimator{&Fixed{timeout: time.Second}, hook}
			}})
			require.NoError(t, err)
			callsLeft = call + 1
			require.True(t, habittest.Survive(func() {
				m.Heartbeat("a", start)
				m.Heartbeat("a", start)
			}))
			require.True(t, m.mu.TryLock(), "the Monitor stays locked")
			m.mu.Unlock()
			m.Heartbeat("a", start)
			require.Equal(t, []string{"a"}, m.Peers())
			require.Equal(t, start.Add(time.Second), m.Check(start))
		})
	}
}
