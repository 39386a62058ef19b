package stream

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	hours = 3600
	years = 365 * 24 * hours
)

// withWrongRow makes an event in each of 100 seconds, and moves one event ahead.
func withWrongRow(row, ahead int) []event {
	events := at(upTo(100, 1)...)
	events[row].Value.at += ahead
	return events
}

func TestLoopReportsAWrongTimeOnce(t *testing.T) {
	w := ids(Tumbling(seconds(10)))
	twice := withWrongRow(10, years)
	twice[11].Value.at += 2 * years
	for _, events := range [][]event{withWrongRow(0, years), withWrongRow(10, 36*years), withWrongRow(98, years), withWrongRow(10, hours), twice} {
		reports := 0
		for _, err := range w.Over(source(events)) {
			if errors.Is(err, ErrLate) {
				reports++
			}
		}
		require.Equal(t, 1, reports)

		j := newJob(newDisk(), logOf(append(events, at(upTo(300, 1)[100:]...)...), ErrEnd)).withWindow(w)
		log := j.keepLog()
		require.NoError(t, j.run())
		require.Contains(t, log.String(), "source 0 has leapt to")
	}
}

func TestLoopReportsWrongYearsAmongRareEvents(t *testing.T) {
	for row := range 3 * lastMargin {
		events := at(upTo(200*hours, 2*hours)...)
		events[row].Value.at += years
		events[row+1].Value.at += years
		require.ErrorIs(t, firstError(ids(Tumbling(seconds(10))).Over(source(events))), ErrLate, row)
	}
}

func TestOrdinaryLateEventsAreNoError(t *testing.T) {
	for name, times := range map[string][]int{
		"stragglers after a night": {1, 9 * hours, 2, 3, 4, 9*hours + 1},
		"an old upload":            slices.Concat(upTo(9*hours, 600), upTo(100, 1)),
		"an old second row":        {1, -years, 2, 3},
		"a year behind":            {1, 2, -years, 3},
	} {
		o := must(ids(Tumbling(seconds(10))).Open())
		require.NoError(t, firstError(o.Over(source(at(times...)))), name)
		require.NotZero(t, o.Metrics().Late, name)
	}
}

func TestMaxAheadProtectsFilesThatAreMergedByTheirOwnTimes(t *testing.T) {
	w := ids(Tumbling(seconds(10)))
	w.MaxAhead = time.Hour
	w.MaxKeys = 4 // the files must stay in step
	var wrong, right []item
	for _, e := range withWrongRow(10, years) {
		wrong = append(wrong, e.Value)
		right = append(right, item{at: e.Value.id})
	}
	own := func(i item) time.Time { return second(i.at) }
	o := must(w.Open())
	require.NoError(t, firstError(o.Over(Merge(Events(source(wrong), own), Events(source(right), own)))))
	require.EqualValues(t, 200, o.Metrics().Taken)
}

func TestSplitEventDoesNotConfirmItsWrongYear(t *testing.T) {
	for name, c := range map[string]struct {
		events []event
		step   int // the seconds between the three items of an event
		newest int
	}{
		"a wrong first row":                  {withWrongRow(0, years), 0, 99},
		"a wrong later row":                  {withWrongRow(10, years), 0, 99},
		"items with own times in the future": {withWrongRow(10, 50*years), 1, 101},
		"a true leap":                        {at(1, 2, years, years+1, years+2), 0, years + 2},
		"the first file":                     {at(0), 60, 120},
		"daily files":                        {at(0, 24*hours), 60, 24*hours + 120},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := ids(Tumbling(seconds(10)))
			w.MaxAhead, w.Wait = time.Hour, seconds(2)
			j := newJob(newDisk(), logOf(c.events, nil))
			j.Build = func(events *Flow[event]) {
				w.On(FlatMap(events, func(e event, emit func(event)) error {
					for range 3 {
						emit(e)
						e.Value.at += c.step
					}
					return nil
				}), "items")
			}
			counts := j.runFor(t, time.Second).Operators["items"]
			require.EqualValues(t, 3*len(c.events), counts.Taken, name)
			require.Equal(t, second(c.newest).Add(-w.Wait).Unix(), counts.Watermark, name)
		})
	}
}

func TestLogNamesTheSourceOfAnUnconfirmedFirstEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ids(Tumbling(seconds(10)))
		w.MaxAhead = time.Hour
		j := newJob(newDisk(), logOf(at(1, 500), nil)).withWindow(w).behindFilter(func(id int) bool { return id == 1 })
		log := j.keepLog()
		j.runFor(t, 2*stallWarning)
		require.Contains(t, log.String(), "sources=[log0]")
	})
}
