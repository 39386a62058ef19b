package stream

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// live makes events that reach the log so many seconds from now.
func live(times ...int) []event {
	events := at(times...)
	for i, t := range times {
		events[i].Logged = time.Now().Add(seconds(t))
		events[i].Value.at = int(events[i].Logged.Unix())
	}
	return events
}

func upTo(n, step int) (times []int) {
	for t := 0; t < n; t += step {
		times = append(times, t)
	}
	return times
}

func TestTaskTurnsSilenceIntoInput(t *testing.T) {
	for _, clock := range []func(event) time.Time{eventTime, func(e event) time.Time { return e.Logged }, func(e event) time.Time { return e.Processed }} {
		synctest.Test(t, func(t *testing.T) {
			w, j := ids(Tumbling(seconds(10))), newJob(newDisk(), logOf(live(1, 8, 15), nil), logOf(nil, nil))
			w.Idle, w.Time = time.Second, clock
			j.Build = func(events *Flow[event]) {
				rollUp(60).On(w.On(events, "window"), "roll-up").Each(func(p idsPane) { j.sink.Emit(fmt.Sprint(p.Value)) })
			}
			require.Less(t, j.runFor(t, seconds(59)).Batches, uint64(12), "silence is seldom recorded")
			require.Empty(t, j.got)
			j.runFor(t, seconds(2))
			require.Equal(t, "[{1 [1 8 15]}]", j.outputs())
		})
	}
}

func TestFilteredSourceCountsAsSilent(t *testing.T) {
	w, events := ids(Tumbling(seconds(10))), []event{logged(0, 1), logged(0, 6), logged(0, 7), logged(0, 20)}
	w.Idle = seconds(3)
	j := newJob(newDisk(), logOf(events, errPause)).withWindow(w)
	build := j.Build
	j.Build = func(events *Flow[event]) {
		build(FlatMap(events, func(e event, emit func(event)) error {
			if e.Value.id%2 == 1 {
				emit(e)
			}
			return nil
		}))
	}
	require.ErrorIs(t, j.run(), errPause)
	require.Equal(t, "[{1 0-10[1 7]}]", j.outputs())
}

func TestOutageOfASourceIsNoSilence(t *testing.T) {
	d := newDisk()
	synctest.Test(t, func(t *testing.T) { // an earlier start had a fast clock
		time.Sleep(time.Hour)
		newJob(d, logOf(nil, nil)).runFor(t, time.Second)
	})
	synctest.Test(t, func(t *testing.T) {
		w, log, reads := ids(Tumbling(seconds(5))), logOf(live(0, 20, 30), nil), 0
		w.Idle = time.Second
		cut := func(ctx context.Context, r Read) ([]event, error) {
			if reads++; reads == 20 {
				defer time.Sleep(time.Minute) // an empty response is delayed
			}
			return log(ctx, r)
		}
		task := must(Start(newJob(d, cut, logOf(live(upTo(100, 1)...), nil)).withWindow(w).Config))
		defer task.Close()
		time.Sleep(seconds(50))
		require.GreaterOrEqual(t, task.Metrics().Sources[1].Position, uint64(50))
		time.Sleep(seconds(70))
		require.EqualValues(t, 103, task.Metrics().Operators["window"].Taken)
	})
}

func TestSparseSourceDoesNotRunAheadInAReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ids(Tumbling(seconds(10)))
		w.MaxKeys = 20
		j := newJob(newDisk(), logOf(live(upTo(2000, 1)...), ErrEnd), logOf(live(upTo(2000, 20)...), ErrEnd)).withWindow(w)
		j.Batch = 10
		time.Sleep(time.Hour)
		require.NoError(t, j.run())
		require.Len(t, j.got, 200)

		hung := func(ctx context.Context, _ Read) ([]event, error) { return nil, backoff.Sleep(ctx, time.Hour) }
		j = newJob(newDisk(), hung, hung, hung, logOf(live(0, 0, 0), nil)).withWindow(w)
		j.Batch = 1
		require.EqualValues(t, 3, j.runFor(t, 2*maxStall).Sources[3].Position, "no source waits long for hung sources")
	})
}

func slow(read reader, delay time.Duration) reader {
	return func(ctx context.Context, r Read) ([]event, error) {
		defer time.Sleep(delay)
		return read(ctx, r)
	}
}

func TestManySourcesShareSyncsAndRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logs []reader
		for i := range 100 {
			logs = append(logs, slow(logOf(live(20*i, 2000+20*i, 4000+20*i), ErrEnd), time.Second))
		}
		time.Sleep(2 * time.Hour)
		d, begun := newDisk(), time.Now()
		d.sync = time.Second
		require.NoError(t, newJob(d, logs...).withWindow(ids(Tumbling(time.Hour))).run())
		require.Less(t, time.Since(begun), seconds(12))
	})
}

func TestBacklogAtAStartIsNotLate(t *testing.T) {
	for _, clock := range []func(event) time.Time{eventTime, func(e event) time.Time { return e.Processed }} {
		synctest.Test(t, func(t *testing.T) {
			w, events := ids(Tumbling(seconds(10))), at(upTo(1000, 100)...)
			for i := range events {
				events[i].Logged = time.Now().Add(-seconds(30)) // an import, into a log whose clock is wrong
			}
			w.Idle, w.Time, w.MaxAhead = time.Second, clock, time.Second
			j := newJob(newDisk(), logOf(events[:1], nil), logOf(nil, nil)).withWindow(w)
			require.EqualValues(t, 1, j.runFor(t, seconds(20)).Outputs)
			j.Sources[0].Read, j.Sources[1].Read = logOf(events, nil), slow(logOf(events[1:], nil), seconds(3))
			require.EqualValues(t, 19, j.runFor(t, seconds(4)).Operators["window"].Taken)
		})
	}
}

func TestReplayBesideAQuietSourceNeedsLittleRoom(t *testing.T) {
	for idle, quiet := range [][]int{{0, 1, 2, 3, 4, 990, 991}, nil} { // a gap at the end of a batch, and an empty log
		synctest.Test(t, func(t *testing.T) {
			w := ids(Tumbling(seconds(10)))
			w.MaxKeys, w.Idle = 5, seconds(idle)
			j := newJob(newDisk(), logOf(live(upTo(1000, 1)...), nil), slow(logOf(live(quiet...), nil), time.Second)).withWindow(w)
			j.Batch = 5
			time.Sleep(time.Hour)
			require.EqualValues(t, 1000+len(quiet), j.runFor(t, time.Minute).Operators["window"].Taken)
		})
	}
}

// The sources have bursts, silences, dropped events and slow links. The task has a slow disk, and is down for a while.
func TestLiveTaskTakesEachEventAndClosesEachWindow(t *testing.T) {
	for seed := range testsize.Seeds(t, 30, 3000) {
		synctest.Test(t, func(t *testing.T) {
			random, w, d := rand.New(rand.NewPCG(seed, 0)), ids(Tumbling(seconds(5))), newDisk()
			w.Wait, w.Idle, d.sync = seconds(3), seconds(1+random.IntN(10)), seconds(random.IntN(3))/4
			var logs []reader
			var kept []event
			for range 1 + random.IntN(3) {
				var events []event
				for now := 0; now < 200; now += []int{0, 1, 1, 2, 70}[random.IntN(5)] {
					e := live(now)[0]
					if e.Value.at -= random.IntN(4); random.IntN(2) == 0 {
						e.Value.kind, kept = 1, append(kept, e)
					}
					events = append(events, e)
				}
				logs = append(logs, slow(logOf(events, nil), seconds(random.IntN(4))))
			}
			var panes []idsPane
			j := newJob(d, logs...)
			j.Batch, j.Build = 1+random.IntN(5), func(events *Flow[event]) {
				w.On(FlatMap(events, func(e event, emit func(event)) error {
					if e.Value.kind == 1 {
						emit(e)
					}
					return nil
				}), "window").Each(func(p idsPane) { panes = append(panes, p) })
			}
			for range 2 {
				j.runFor(t, seconds(random.IntN(60)))
				time.Sleep(seconds(random.IntN(90)))
			}
			j.runFor(t, 10*time.Minute)
			require.Equal(t, slowPanes(w.Assign, kept), finalPanes(t, panes), "seed %d", seed)
		})
	}
}
