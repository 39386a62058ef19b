package stream

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestProcessingTimeFollowsTheClockAlsoAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ids(Tumbling(time.Minute))
		w.Time = func(e event) time.Time { return e.Processed }
		mapped := Window[time.Time, string, []int]{
			Assign: w.Assign, Time: time.Time.UTC, Key: time.Time.String, Add: func(a []int, _ time.Time) []int { return a },
		}
		hung := func(ctx context.Context, _ Read) ([]event, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		j := newJob(newDisk(), logOf(at(1), nil), hung)
		j.Build = func(events *Flow[event]) {
			w.On(events, "window").Each(j.emitPane)
			mapped.On(Map(events, w.Time), "mapped").Each(j.emitPane)
		}
		require.Zero(t, j.runFor(t, seconds(59)).Outputs)
		j.Sources[0].Read = hung
		require.EqualValues(t, 2, j.runFor(t, seconds(2)).Outputs)
	})
}

func TestEventThatIsReadAtItsOwnTimeStartsNoClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJob(newDisk(), logOf(outage(600), nil)).withWindow(ids(Tumbling(seconds(10))))
		require.EqualValues(t, 600, j.runFor(t, seconds(601)).Operators["window"].Taken)
	})
}

func TestLogAndMetricNameTheSourceThatHoldsTheWatermark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ids(Tumbling(seconds(10)))
		j := newJob(newDisk(), logOf(live(1, 20), nil), logOf(nil, nil)).withWindow(w)
		log := j.keepLog()
		require.Equal(t, []SourceMetrics{{Position: 2}, {Holds: 1}}, j.runFor(t, seconds(70)).Sources)
		require.Regexp(t, `WARN.*operator=window sources=\[log1\]`, log.String())

		w.Skip = time.Second
		log = j.withWindow(w).keepLog()
		require.Equal(t, []SourceMetrics{{Position: 2}, {}}, j.runFor(t, seconds(70)).Sources)
		require.NotContains(t, log.String(), "WARN")
		require.Len(t, j.got, 1)

		j = newJob(newDisk(), logOf(at(1, 500), nil)).withWindow(w).behindFilter(func(id int) bool { return id == 1 })
		log = j.keepLog()
		j.runFor(t, seconds(70))
		require.Contains(t, log.String(), "sources=[log0]", "the dropped event has no Logged")
	})
}
