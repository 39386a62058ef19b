package benchmarks

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// clusterMostCallers is the length of dragonboat's queue, the shortest that rejects proposals.
	clusterMostCallers = 2048
	// clusterGrace is how long a proposal or a snapshot may go on after the last arrival.
	clusterGrace = 5 * time.Second
	// clusterPause separates the attempts of a failed call, and the looks at a condition that has no event.
	clusterPause = 10 * time.Millisecond
)

// clusterFigures are the outcome of a load.
type clusterFigures struct {
	Rate       float64       // commits per second, without the commits in the grace period
	P50, P99   time.Duration // of all arrivals; an unfinished arrival counts as the whole run
	Committed  int
	Unfinished int // arrivals without a commit at the end of the grace period
}

// clusterLoad makes the proposals of one sample. It repeats a failed proposal, so that a failure shows as latency.
//
// Package transport/load does not fit: it drops the arrivals beyond its bound, and waits for calls that hashicorp/raft cannot cancel.
type clusterLoad struct {
	propose  func(number uint64) error // proposes the command of an arrival
	inFlight int                       // the most proposals at a time
	duration time.Duration
	start    time.Time
	arrivals atomic.Int64
	callers  sync.WaitGroup

	mu        sync.Mutex
	latencies []time.Duration // of the commits
	inTime    int             // commits before the grace period
}

// run offers so many proposals per second. With a rate of 0, each caller proposes again as soon as it has its response.
func (l *clusterLoad) run(rate float64) clusterFigures {
	planned := int64(rate * l.duration.Seconds())
	l.latencies = make([]time.Duration, 0, planned)
	l.start = time.Now()
	if rate == 0 {
		for range l.inFlight {
			l.callers.Go(l.callInLoop)
		}
	} else {
		l.arrivals.Store(planned)
		l.callers.Go(func() { l.dispatch(planned, rate) })
	}
	done := make(chan struct{})
	go func() {
		l.callers.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(l.duration + clusterGrace):
	}
	return l.figures()
}

func (l *clusterLoad) callInLoop() {
	for now := time.Since(l.start); now < l.duration; now = time.Since(l.start) {
		l.call(l.arrivals.Add(1), now)
	}
}

// dispatch hands each arrival to an idle caller. While all callers are busy the arrivals wait, but keep their planned times.
// The queue is only a counter, so an overload takes no memory.
func (l *clusterLoad) dispatch(planned int64, rate float64) {
	due := func(number int64) time.Duration { return time.Duration(float64(number) / rate * float64(time.Second)) }
	next := make(chan int64)
	defer close(next)
	callers := 0
	for number := range planned {
		time.Sleep(due(number) - time.Since(l.start))
		select {
		case next <- number:
			continue
		default:
		}
		if callers == l.inFlight {
			next <- number
			continue
		}
		callers++
		l.callers.Go(func() {
			l.call(number, due(number))
			for number := range next {
				l.call(number, due(number))
			}
		})
	}
}

func (l *clusterLoad) call(number int64, due time.Duration) {
	for time.Since(l.start) < l.duration+clusterGrace {
		if l.propose(uint64(number)) == nil {
			l.record(due, time.Since(l.start))
			return
		}
		time.Sleep(clusterPause)
	}
}

func (l *clusterLoad) record(due, committed time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latencies = append(l.latencies, committed-due)
	if committed <= l.duration {
		l.inTime++
	}
}

func (l *clusterLoad) figures() clusterFigures {
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.Sort(l.latencies)
	arrivals := int(l.arrivals.Load())
	percentile := func(p int) time.Duration {
		if rank := arrivals * p / 100; rank < len(l.latencies) {
			return l.latencies[rank]
		}
		return l.duration + clusterGrace
	}
	return clusterFigures{
		Rate:       float64(l.inTime) / l.duration.Seconds(),
		P50:        percentile(50),
		P99:        percentile(99),
		Committed:  len(l.latencies),
		Unfinished: arrivals - len(l.latencies),
	}
}
