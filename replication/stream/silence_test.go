package stream

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// behindFilter drops events before the flows of the job.
func (j *job) behindFilter(keep func(id int) bool) *job {
	build := j.Build
	j.Build = func(events *Flow[event]) {
		build(FlatMap(events, func(e event, emit func(event)) error {
			if keep(e.Value.id) {
				emit(e)
			}
			return nil
		}))
	}
	return j
}

// behindBlindFilter drops values of another type, whose times no operator can read.
func (j *job) behindBlindFilter(keep func(id int) bool) *job {
	build := j.Build
	j.Build = func(events *Flow[event]) {
		build(FlatMap(Map(events, func(e event) *event { return &e }), func(e *event, emit func(event)) error {
			if keep(e.Value.id) {
				emit(*e)
			}
			return nil
		}))
	}
	return j
}

func following() Window[event, string, []int] {
	w := ids(Tumbling(seconds(10)))
	w.FollowDropped = true
	return w
}

func skipping() Window[event, string, []int] {
	w := following()
	w.Skip = seconds(5)
	return w
}

// outage makes an event in each of 600 seconds. From the second minute on, they reach the log only at the given second.
func outage(until int) []event {
	events := live(upTo(600, 1)...)
	for i := 60; i < len(events); i++ {
		events[i].Logged = time.Now().Add(seconds(until))
	}
	return events
}

func TestDroppedEventsAdvanceTheirSource(t *testing.T) {
	for _, age := range []time.Duration{0, time.Hour} {
		for _, skip := range []time.Duration{0, seconds(5)} {
			synctest.Test(t, func(t *testing.T) {
				w := following()
				w.Skip = skip
				j := newJob(newDisk(), slow(logOf(live(upTo(200, 1)...), nil), seconds(3)), logOf(live(upTo(200, 2)...), nil))
				j.withWindow(w).behindFilter(func(id int) bool { return id == 1 })
				time.Sleep(age)
				for range 5 {
					j.runFor(t, seconds(40))
				}
				require.Len(t, j.got, 1, "age %v, Skip %v", age, skip)
			})
		}
	}
}

func TestLogNamesTheOptionThatEndsAWaitBehindAFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p := ids(Tumbling(seconds(10))), pattern(10, Is(func(event) bool { return true }), Not(has(2)))
		matches := 0
		j := newJob(newDisk(), logOf(live(upTo(600, 1)...), nil))
		j.Build = func(events *Flow[event]) {
			w.On(events, "window").Each(j.emitPane)
			p.On(events, "pattern").Each(func(Match[event, string]) { matches++ })
		}
		log := j.behindFilter(func(id int) bool { return id == 1 }).keepLog()
		require.Equal(t, 2, j.runFor(t, 3*time.Minute).Sources[0].Holds)
		require.Empty(t, j.got)
		require.Zero(t, matches)
		require.Regexp(t, `WARN.*FollowDropped.*operator=window sources=\[log0\]`, log.String())

		w.FollowDropped, p.FollowDropped = true, true
		log = j.keepLog()
		j.runFor(t, 3*time.Minute)
		require.Len(t, j.got, 1)
		require.Equal(t, 1, matches)
		require.NotContains(t, log.String(), "WARN")
	})
}

func TestDroppedEventsMakeNoBacklogLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJob(newDisk(), logOf(outage(600), nil)).withWindow(skipping())
		j.behindBlindFilter(func(id int) bool { return id%100 == 0 })
		require.EqualValues(t, 6, j.runFor(t, seconds(601)).Operators["window"].Taken)
	})
}

func TestEstimateForDroppedEventsLearnsALongerDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := live(upTo(3000, 1)...)
		for i := 1; i < len(events); i++ {
			events[i].Logged = events[i].Logged.Add(5 * time.Minute)
		}
		time.Sleep(time.Hour)
		j := newJob(newDisk(), logOf(events, nil)).withWindow(skipping())
		rare := func(id int) bool { return id%300 == 0 }
		require.EqualValues(t, 1, j.behindBlindFilter(rare).runFor(t, time.Second).Operators["window"].Late)

		j = newJob(newDisk(), logOf(events, nil)).withWindow(following()).behindFilter(rare)
		require.Zero(t, j.runFor(t, time.Second).Operators["window"].Late, "the dropped events show the delay")
		require.Len(t, j.got, 10)

		j = newJob(newDisk(), logOf(events, nil)).withWindow(following()).behindBlindFilter(rare)
		log := j.keepLog()
		require.Zero(t, j.runFor(t, 2*stallWarning).Operators["window"].Late, "without Skip the operator makes no guess")
		require.Contains(t, log.String(), "sources=[log0]")
	})
}

func TestSkipPassesAnEmptySourceAndWaitsForAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ids(Tumbling(seconds(10)))
		w.Skip = seconds(5)
		j := newJob(newDisk(), logOf(outage(600), nil), logOf(outage(603), nil), logOf(nil, nil)).withWindow(w)
		j.Poll = time.Second / 2
		j.runFor(t, seconds(300))
		require.Len(t, j.got, 5)
		require.EqualValues(t, 1200, j.runFor(t, seconds(400)).Operators["window"].Taken)
		require.Len(t, j.got, 59)
	})
}

func TestTimeMayPanicForADroppedEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := skipping()
		w.Time = func(e event) time.Time { return []time.Time{eventTime(e)}[e.Value.id] }
		j := newJob(newDisk(), logOf(live(upTo(200, 1)...), nil)).withWindow(w).behindFilter(func(id int) bool { return id == 0 })
		require.EqualValues(t, 1, j.runFor(t, seconds(200)).Outputs)
	})
}

func TestKeyThatWaitsForASilentSourceLosesNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pattern(1, Is(func(event) bool { return true }))
		p.MaxPartial = 50
		j := newJob(newDisk(), logOf(live(upTo(100, 1)...), nil), logOf(nil, nil))
		j.Build = func(events *Flow[event]) { p.On(events, "pattern") }
		task := must(Start(j.Config))
		defer task.Close()
		require.ErrorIs(t, task.Await(t.Context(), 0, 100), coterie.ErrOverloaded)
	})
}
