package stream

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// drawRoughLogs makes logs with wrong times and a hot key. A log may be empty. A filter should drop the ids below 0.
func drawRoughLogs(t *rapid.T) (logs [][]event, kept []int) {
	logs = make([][]event, rapid.IntRange(1, 3).Draw(t, "logs"))
	used := rapid.IntRange(1, len(logs)).Draw(t, "used")
	stamped := rapid.Bool().Draw(t, "stamped")
	now := int(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Unix()) // the start of each bubble
	for id := range 40 {
		now += rapid.SampledFrom([]int{1, 0, 2, 30}).Draw(t, "step")
		e := event{Value: item{
			id: id, kind: 1,
			at:  now + rapid.SampledFrom([]int{0, 0, 0, 0, 0, 0, -3, -hours, 8 * hours, years, 0, 0}).Draw(t, "error"),
			key: rapid.SampledFrom([]string{"hot", "hot", "hot", "calm"}).Draw(t, "key"),
		}}
		if stamped {
			e.Logged = second(now)
		}
		if rapid.Bool().Draw(t, "dropped") {
			e.Value.id = -1
		} else {
			kept = append(kept, id)
		}
		i := rapid.IntRange(0, used-1).Draw(t, "log")
		logs[i] = append(logs[i], e)
	}
	return logs, kept
}

func TestEachEventEndsInAnOutputAReportOrACounter(outer *testing.T) {
	testsize.Checks(outer, 100, 10_000)
	rapid.Check(outer, func(t *rapid.T) {
		logs, kept := drawRoughLogs(t)
		var inWindow, inMatch []int
		w := ids(Tumbling(seconds(10)))
		w.OnLate = func(e event, _ error) { inWindow = append(inWindow, e.Value.id) }
		w.MaxAhead = rapid.SampledFrom([]time.Duration{0, time.Hour}).Draw(t, "ahead")
		*rapid.SampledFrom([]*time.Duration{&w.Wait, &w.Idle, &w.Skip}).Draw(t, "option") = seconds(20)
		w.FollowDropped = rapid.Bool().Draw(t, "follow")
		p := pattern(60, isA, Not(has(2))) // each taken event is a match
		p.MaxPartial = 3
		j := newJob(newDisk(), make([]reader, len(logs))...)
		j.Shed = len(logs) > 1 // else a silent log may stop the task with an error
		j.Poll = seconds(15)
		j.Build = func(events *Flow[event]) {
			w.On(events, "window").Each(func(p idsPane) { inWindow = append(inWindow, p.Value...) })
			p.On(events, "pattern").Each(func(m Match[event, string]) { inMatch = append(inMatch, m.Events[0].Value.id) })
		}
		log := j.behindFilter(func(id int) bool { return id >= 0 }).keepLog()

		var silent, ended Metrics
		var errs []error
		run := func(end error) Metrics {
			for i, events := range logs {
				j.Sources[i].Read = logOf(events, end)
			}
			task := must(Start(j.Config))
			time.Sleep(22 * time.Minute)
			errs = append(errs, task.Close())
			return task.Metrics()
		}
		synctest.Test(outer, func(*testing.T) {
			silent = run(nil)
			ended = run(ErrEnd)
		})

		require.Equal(t, []error{nil, nil}, errs)
		slices.Sort(inWindow)
		require.Equal(t, kept, inWindow)
		counts := ended.Operators["pattern"]
		slices.Sort(inMatch)
		require.Subset(t, kept, inMatch)
		require.Len(t, slices.Compact(inMatch), len(kept)-int(counts.Late+counts.Refused))
		require.Equal(t, counts.Late > 0, strings.Contains(log.String(), `without a time" task=job operator=pattern`))
		require.Equal(t, counts.Refused > 0, strings.Contains(log.String(), "MaxPartial"))
		for i, events := range logs {
			if len(events) == 0 && counts.Taken > 0 {
				require.Positive(t, silent.Sources[i].Holds)
				require.Regexp(t, "operator=pattern sources=.*"+j.Sources[i].Name, log.String())
			}
		}
	})
}
