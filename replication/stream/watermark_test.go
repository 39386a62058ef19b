package stream

import (
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// logged makes an event of one of two sources, which has reached its log at once.
func logged(source, t int) event {
	return event{item{at: t, id: t}, Stamp{Source: source, Sources: 2, Logged: second(t)}}
}

func silent(source, duration, now int) event {
	return event{Stamp: Stamp{Source: source, Sources: 2, Silent: seconds(duration), Logged: second(now)}}
}

func idleWindow() *Operator[event, idsPane] {
	w := ids(Tumbling(seconds(10)))
	w.Idle = seconds(30)
	return must(w.Open())
}

// ArroyoSystems/arroyo#222.
func TestSilentSourceHoldsNoWindowOpen(t *testing.T) {
	o := idleWindow()
	require.Empty(t, feed(o, logged(0, 1), logged(0, 25), silent(1, 29, 29)))
	require.Equal(t, "0-10[1]", show(feed(o, silent(1, 1, 30))))
	require.Empty(t, feed(o, silent(0, 29, 54)))
	require.Equal(t, "20-30[25]", show(feed(o, silent(0, 1, 55))), "time goes on while all sources are idle")
	require.Empty(t, feed(o, logged(1, 56), logged(0, 70)), "a source that returns counts again")
	require.Equal(t, "50-60[56]70-80[70]", show(collect(o.Over(source(at())))), "the end closes every window")
}

func TestBacklogOfAnIdleSourceIsNotLate(t *testing.T) {
	o := idleWindow()
	feed(o, logged(0, 1), silent(0, 40, 41), silent(1, 40, 41))
	require.Equal(t, "50-60[50 51]", show(feed(o, logged(0, 50), logged(0, 500), logged(1, 51), logged(1, 501))))
}

func TestWrongTimeOfASilenceMakesNoEventLate(t *testing.T) {
	const month = 30 * 86400
	o := idleWindow()
	require.Equal(t, "0-10[1]", show(feed(o, logged(0, 1), silent(0, 40, month), silent(1, 40, month), logged(0, 42))))
	require.Empty(t, feed(o, silent(1, 1000, month), event{Stamp: Stamp{Sources: 2, End: true}}, logged(1, 43)))
	require.Zero(t, o.Metrics().Late)
}

// redpanda-data/connect#1581.
func TestOldDataCanBeReplayed(t *testing.T) {
	o := idleWindow()
	panes := feed(o, silent(1, 1, 2e9), logged(0, 1), logged(0, 2), logged(0, 40), logged(0, 41), logged(0, 50))
	require.Equal(t, "0-10[1 2]40-50[40 41]", show(panes), "the time of the log shows that the other source was idle")
	require.Equal(t, OperatorMetrics{Read: 5, Taken: 5, Keys: 1, Watermark: 50}, o.Metrics())
}

// lf-edge/ekuiper#530.
func TestOneEventFarAheadMakesNoOtherLate(t *testing.T) {
	var reasons []error
	w, events := ids(Tumbling(seconds(10))), at(9000, 1, 8000, 2, 1e12, int(time.Time{}.Unix()), 500, 501)
	w.MaxAhead, w.OnLate = time.Minute, func(_ event, err error) { reasons = append(reasons, err) }
	require.Equal(t, "0-10[1 2]", show(feed(must(w.Open()), events...)))
	require.Equal(t, []error{ErrNoTime, ErrNoTime}, reasons)

	for i := range events {
		events[i].Logged = second(3)
	}
	w.MaxAhead, reasons = 0, nil
	require.Equal(t, "0-10[1 2 3]500-510[500 501]", show(collect(w.Over(source(append(events, at(3)...))))))
	require.Equal(t, []error{ErrAhead, ErrAhead, ErrNoTime, ErrNoTime}, reasons)
}

func TestMergeHasTheLowestWatermark(t *testing.T) {
	w := ids(Tumbling(seconds(10)))
	require.Equal(t, "0-10[1 2 3]", show(collect(w.Over(Merge(source(at(1, 15, 50, 60, 70)), source(at(2, 3, 12), errPause))))))
	require.Equal(t, "0-10[1 2]10-20[15]", show(collect(w.Over(Merge(source(at(1, 15, 50), errPause), source(at(2)))))), "an ended source does not count")
	require.ErrorContains(t, firstError(Merge(Merge(source(at(1)), source(at(2))))), "merged already")
}

func TestMergeReadsTheSourceThatIsBehind(t *testing.T) {
	var order []int
	sparse, dense := []event{logged(0, 100), logged(0, 200)}, []event{logged(0, 1), logged(0, 2), logged(0, 3), silent(0, 1, 150), logged(0, 5)}
	for i := range dense {
		sparse[i%2].Sources, dense[i].Sources = 0, 0
	}
	for _, e := range collect(Merge(source(sparse), source(dense))) {
		order = append(order, e.Value.id)
	}
	require.Equal(t, []int{100, 1, 2, 3, 0, 200, 5, 0, 0}, order)
}

func TestMergeAsksSourcesWithoutTimesInTurn(t *testing.T) {
	timed := func(times ...int) iter.Seq2[Event[int], error] { return Events(source(times), second) }
	var order []int
	for _, e := range collect(Merge(timed(900, 901), timed(1, 2, 3), Events(source(make([]int, 3)), nil), source(make([]Event[int], 3)))) {
		order = append(order, e.Source)
	}
	require.Equal(t, []int{0, 1, 2, 3, 1, 2, 3, 1, 2, 3}, order[:10])
}

func TestOnlyATakenStragglerEndsASilence(t *testing.T) {
	straggler := logged(1, 140)
	straggler.Value.at = 0
	require.Equal(t, "100-110[100]", show(feed(idleWindow(), logged(1, 100), logged(0, 140), straggler)))
	straggler.Value.at = 101
	require.Empty(t, feed(idleWindow(), logged(1, 105), logged(0, 140), silent(1, 20, 125), straggler, silent(1, 20, 160)))
}

func TestIdleWorksWithMaxAheadAndPointers(t *testing.T) {
	o := must(Window[*event, int, int]{
		Assign: Tumbling(seconds(10)), Idle: time.Second, MaxAhead: time.Minute,
		Time: func(e *event) time.Time { return eventTime(*e) }, Key: func(*event) int { return 0 }, Add: func(n int, _ *event) int { return n + 1 },
	}.Open())
	require.Len(t, feed(o, &at(0)[0], &event{Stamp: Stamp{Silent: time.Hour}}), 1)
	require.Len(t, feed(o, &at(3600)[0], &event{Stamp: Stamp{Silent: time.Minute}}), 1)
}

func TestDroppedEventAfterAPolledSilenceMayBeginABacklog(t *testing.T) {
	w, now := watermark{idle: int64(seconds(5))}, func(n int) instant { return instantOf(second(n)) }
	must(w.event(&arrival{sources: 2, logged: now(1000)}, now(1)))
	w.pause(&arrival{source: 1, sources: 2, processed: now(1010), silent: seconds(10), polled: true})
	must(w.event(&arrival{sources: 2, logged: now(2000)}, now(900)))
	w.pause(&arrival{source: 1, sources: 2, logged: now(2000)})
	require.Zero(t, w.Mark)
	w.pause(&arrival{source: 1, sources: 2, logged: now(2005)})
	require.Equal(t, now(900), w.Mark)
}

func TestOldBurstIsNotHeldByAnEmptyLog(t *testing.T) {
	last := logged(0, 100)
	first := last
	first.Value = item{}
	require.Equal(t, "0-10[0]", show(feed(idleWindow(), silent(1, 1, 1000), first, last)))
}

func TestSourceWithOnlyDroppedEventsHoldsNoWindowOpen(t *testing.T) {
	w, now := watermark{idle: int64(seconds(5))}, func(n int) instant { return instantOf(second(n)) }
	for n := range 20 {
		must(w.event(&arrival{sources: 2, logged: now(n)}, now(n)))
		w.pause(&arrival{source: 1, sources: 2, logged: now(n)})
		w.pause(&arrival{source: 1, sources: 2, processed: now(n), silent: 1, polled: true})
	}
	require.Equal(t, now(18), w.Mark, "polls alternate with dropped events")
	w.pause(&arrival{source: 1, sources: 2, logged: now(9000)})
	must(w.event(&arrival{sources: 2, logged: now(100)}, now(100)))
	require.Equal(t, now(100), w.Mark, "a dropped event is far ahead in a replay")
}
