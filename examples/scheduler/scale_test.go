package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/mq"
)

func TestWorkersFollowTheQueue(t *testing.T) {
	for _, c := range []struct {
		name          string
		workers, want int
		arrivals      float64
		queue         mq.Info
	}{
		{"the first worker starts", 0, 1, 0, mq.Info{}},
		{"the last worker stays", 1, 1, 0, mq.Info{}},
		{"arrivals need spare slots", 1, 2, 630, mq.Info{}},
		{"a backlog starts several workers", 1, 3, 0, mq.Info{Waiting: 3000}},
		{"an old backlog starts a worker", 2, 3, 0, mq.Info{Waiting: 1, OldestAge: time.Minute}},
		{"an old task in flight starts no worker", 1, 1, 0, mq.Info{InFlight: 1, OldestAge: time.Minute}},
		{"busy workers stay", 3, 3, 0, mq.Info{InFlight: 2*slots + 1}},
		{"a gap in a high load stops no worker", 3, 3, 1500, mq.Info{}},
		{"idle workers stop one by one", 4, 3, 0, mq.Info{}},
		{"the limit holds", maxWorkers, maxWorkers, 5000, mq.Info{Waiting: taskCount, OldestAge: time.Minute}},
	} {
		require.Equal(t, c.want, wanted(c.workers, c.arrivals, c.queue), c.name)
	}
}

func TestLoadRisesAndFalls(t *testing.T) {
	rate := func(at time.Duration) int { return arrived(at+time.Second) - arrived(at) }
	require.Greater(t, rate(loadTime/2), 10*max(rate(0), rate(loadTime-time.Second)))
	require.Equal(t, []int{0, taskCount, taskCount}, []int{arrived(0), arrived(loadTime), arrived(time.Hour)})
}

func TestWorkersFollowTheirCPUUse(t *testing.T) {
	var got []int
	workers := 0
	for _, targets := range []float64{0, 0.9, 1.1, 3.5, 3.5, 100, 0, 0, 0.5, 0, 0, 0} {
		workers = wantedByCPU(workers, targets*cpuTarget, mq.Info{})
		got = append(got, workers)
	}
	require.Equal(t, []int{1, 1, 2, 4, 4, maxWorkers, 5, 4, 3, 2, 1, 1}, got)
	require.Equal(t, 3, wantedByCPU(3, 0, mq.Info{Waiting: 1}), "no worker stops while tasks wait")
}
