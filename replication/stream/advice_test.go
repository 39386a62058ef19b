package stream

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// These tests follow the advice of the documentation, where no test of a feature does that already.

func (j *job) emitCount(p idsPane) { j.sink.Emit(fmt.Sprint(p.Start.Unix(), ":", len(p.Value))) }

func TestAdviceOnTheTimeOfAPane(t *testing.T) {
	j := newJob(newDisk(), logOf(at(upTo(2*hours+61, 60)...), errPause))
	j.Build = func(events *Flow[event]) {
		rollUp(hours).On(ids(Tumbling(time.Minute)).On(events, "minutes"), "hours").Each(j.emitCount)
	}
	require.ErrorIs(t, j.run(), errPause)
	require.Equal(t, "[{1 0:60} {2 3600:60}]", j.outputs())
}

func TestAdviceOnTheTimeOfAMatch(t *testing.T) {
	j := newJob(newDisk(), logOf(letters("ab.a.b.ab.."), errPause))
	j.Build = func(events *Flow[event]) {
		ends := Map(pattern(5, isA, isB).On(events, "pattern"), func(m Match[event, string]) event { return at(int(m.End.Unix()))[0] })
		ids(Tumbling(seconds(5))).On(ends, "window").Each(j.emitPane)
	}
	require.ErrorIs(t, j.run(), errPause)
	require.Equal(t, "[{1 0-5[1]} {2 5-10[5 8]}]", j.outputs())
}

func TestAdviceOnAChangedWindowAndARetiredSource(t *testing.T) {
	d := newDisk()
	require.ErrorIs(t, newJob(d, logOf(at(1, 11), errPause)).withWindow(ids(Tumbling(seconds(10)))).run(), errPause)
	wider := ids(Tumbling(seconds(20)))
	retired := logOf(at(1, 11), ErrEnd)
	j := newJob(d, retired, logOf(at(21, 35), ErrEnd)).withWindow(wider)
	require.ErrorIs(t, j.run(), ErrMismatch)
	j.Build = func(events *Flow[event]) { wider.On(events, "wider").Each(j.emitPane) }
	j.Drop = []string{"window"}
	require.NoError(t, j.run())
	require.Equal(t, "[{2 20-40[21 35]}]", j.outputs())
}

func TestAdviceOnGoingBack(t *testing.T) {
	d := newDisk()
	task := must(Start(newJob(d, logOf(at(7), nil)).Config))
	require.NoError(t, task.Await(t.Context(), 0, 1))
	require.NoError(t, task.Savepoint(t.Context(), "before"))
	require.NoError(t, task.Close())
	require.NoError(t, newJob(d, logOf(at(7, 8), ErrEnd)).run())
	for from, want := range map[string]string{"before": "[{2 8}]", "": "[{1 7} {2 8}]"} {
		d.records = nil
		for name := range d.files {
			if strings.HasPrefix(name, "job.checkpoint.") {
				delete(d.files, name)
			}
		}
		j := newJob(d, logOf(at(7, 8), ErrEnd))
		j.From = from
		require.NoError(t, j.run())
		require.Equal(t, want, j.outputs())
	}
}

func TestAdviceOnALimitError(t *testing.T) {
	type window = Window[event, string, []int]
	for _, remedy := range []func(*window){
		func(w *window) { w.MaxKeys = 100 },
		func(w *window) { w.Skip = time.Second },
		func(w *window) { w.Idle = time.Second },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := ids(Tumbling(seconds(10)))
			w.MaxKeys = 3
			j := newJob(newDisk(), logOf(live(upTo(100, 1)...), nil), logOf(nil, nil))
			task := must(Start(j.withWindow(w).Config))
			defer task.Close()
			require.ErrorIs(t, task.Await(t.Context(), 0, 100), coterie.ErrOverloaded)
			w.MaxKeys++ // room for the events that come before the source counts as idle
			remedy(&w)
			require.EqualValues(t, 100, j.withWindow(w).runFor(t, seconds(100)).Operators["window"].Taken)
		})
	}
}

func TestAdviceOnUploadsBehindAFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := live(append(upTo(hours, 10), 1, 601, 1201)...)
		for i := len(events) - 3; i < len(events); i++ {
			events[i].Logged = time.Now().Add(time.Hour)
		}
		time.Sleep(time.Hour)
		for _, c := range []struct {
			idle, skip time.Duration
			follow     bool
			late       uint64
		}{{}, {skip: time.Minute}, {idle: 2 * time.Hour}, {idle: 2 * time.Hour, follow: true}, {follow: true, late: 3}} {
			w := ids(Tumbling(time.Minute))
			w.Idle, w.Skip, w.FollowDropped = c.idle, c.skip, c.follow
			j := newJob(newDisk(), logOf(events, ErrEnd)).withWindow(w).behindFilter(func(id int) bool { return id == 0 || id%2 == 1 })
			require.Equal(t, c.late, j.runFor(t, time.Second).Operators["window"].Late, "%+v", c)
		}
	})
}

func TestAdviceOnAFilterWithoutLogged(t *testing.T) {
	w := ids(Tumbling(seconds(3)))
	w.Add = func(a []int, e event) []int {
		if has(1)(e) {
			return append(a, e.Value.id)
		}
		return a
	}
	require.Equal(t, "0-3[1]", show(feed(must(w.Open()), letters(".a..")...)))
}

func TestAdviceOnDistinctVisitors(t *testing.T) {
	written := func(n int) uint64 {
		events := make([]event, 2*n)
		for i := range events {
			events[i].Value.key = fmt.Sprint(i % n)
		}
		j := newJob(newDisk(), logOf(events, ErrEnd))
		seen := ids(Tumbling(time.Hour))
		seen.Add = func([]int, event) []int { return []int{1} }
		j.Build = func(events *Flow[event]) { rollUp(hours).On(seen.On(events, "seen"), "count").Each(j.emitCount) }
		task := must(Start(j.Config))
		<-task.Done()
		require.Equal(t, fmt.Sprintf("[{1 0:%d}]", n), j.outputs())
		return task.Metrics().JournalBytes
	}
	require.Less(t, written(20_000), 12*written(2000))
}

func TestAdviceOnLargeValues(t *testing.T) {
	const size = 10_000
	d, w := newDisk(), ids(Tumbling(time.Hour))
	w.Key = func(e event) string { return fmt.Sprint(e.Value.id) }
	w.Add = func([]int, event) []int { return make([]int, size) }
	j := newJob(d, logOf(at(upTo(20, 1)...), errPause)).withWindow(w)
	j.Batch = 2
	require.ErrorIs(t, j.run(), errPause)
	for _, record := range d.records {
		require.Less(t, len(record), 3*size)
	}
}

func TestAdviceOnDaysInATimeZone(t *testing.T) {
	zone := time.FixedZone("east", 2*hours)
	w := ids(Assign{Func: func(t time.Time) []Span {
		y, m, d := t.In(zone).Date()
		start := time.Date(y, m, d, 0, 0, 0, 0, zone)
		return []Span{{start, start.AddDate(0, 0, 1)}}
	}})
	require.Equal(t, "-7200-79200[79199]79200-165600[79200]", show(collect(w.Over(source(at(22*hours-1, 22*hours))))))
}

func TestAdviceOnAMissingTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ids(Tumbling(seconds(10)))
		w.Time = func(e event) time.Time {
			if e.Value.id < 60 {
				return e.Processed.Add(-1)
			}
			return eventTime(e)
		}
		j := newJob(newDisk(), logOf(outage(600), nil)).withWindow(w)
		require.Zero(t, j.runFor(t, seconds(601)).Operators["window"].Late)
	})
}
