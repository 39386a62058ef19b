package stream

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// item is the event of all tests. Its time is in seconds.
type item struct {
	at, id int
	key    string
	kind   byte
}

type (
	event   = Event[item]
	idsPane = Pane[string, []int]
)

func second(n int) time.Time      { return time.Unix(int64(n), 0).UTC() }
func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
func eventTime(e event) time.Time { return second(e.Value.at) }
func eventKey(e event) string     { return e.Value.key }

// at makes events whose ids are their times.
func at(times ...int) (events []event) {
	for _, t := range times {
		events = append(events, event{Value: item{at: t, id: t}})
	}
	return events
}

var errPause = errors.New("the source has failed")

// source yields the values, and then the errors.
func source[T any](values []T, errs ...error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for _, v := range values {
			if !yield(v, nil) {
				return
			}
		}
		for _, err := range errs {
			yield(*new(T), err)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func collect[O any](outputs iter.Seq2[O, error]) (all []O) {
	for o, err := range outputs {
		if !errors.Is(err, errPause) {
			all = append(all, must(o, err))
		}
	}
	return all
}

// feed gives events to an operator, and does not end its input.
func feed[T, O any](o *Operator[T, O], events ...T) []O {
	return collect(o.Over(source(events, errPause)))
}

func firstError[O any](outputs iter.Seq2[O, error]) error {
	for _, err := range outputs {
		if err != nil {
			return err
		}
	}
	return nil
}

// ids gathers the sorted ids. Add and Combine change their first argument.
func ids(assign Assign) Window[event, string, []int] {
	join := func(a, b []int) []int { a = append(a, b...); slices.Sort(a); return a }
	return Window[event, string, []int]{
		Assign: assign, Time: eventTime, Key: eventKey, Combine: join,
		Add: func(a []int, e event) []int { return join(a, []int{e.Value.id}) },
	}
}

func show(panes []idsPane) (text string) {
	for _, p := range panes {
		text += fmt.Sprintf("%s%d-%d%v", p.Key, p.Start.Unix(), p.End.Unix(), p.Value)
	}
	return text
}

func drawWindow(t *rapid.T) Window[event, string, []int] {
	size := rapid.IntRange(1, 9).Draw(t, "size")
	w := ids([]Assign{
		Sliding(seconds(size), seconds(rapid.IntRange(1, size).Draw(t, "slide"))), Session(seconds(size)), Tumbling(seconds(size)),
		{Func: func(t time.Time) []Span {
			long, short := t.Truncate(seconds(size)), t.Truncate(seconds(2))
			return []Span{{long, long.Add(seconds(size))}, {short, short.Add(seconds(2))}}
		}},
	}[rapid.IntRange(0, 3).Draw(t, "kind")])
	w.Wait, w.Revise = seconds(rapid.IntRange(0, 5).Draw(t, "wait")), seconds(rapid.IntRange(0, 9).Draw(t, "revise"))
	if w.Assign.Gap > 0 {
		w.Revise = 0
	}
	return w
}

// drawSources makes sources whose events arrive up to delay after their times, on both sides of the Unix epoch.
func drawSources(t *rapid.T, delay time.Duration) [][]event {
	sources, now := make([][]event, rapid.IntRange(1, 3).Draw(t, "sources")), -10
	for id := range 40 - rapid.IntRange(0, 40).Draw(t, "fewer") {
		now += rapid.SampledFrom([]int{1, 0, 0, 1, 2, 20, 3, 1}).Draw(t, "step")
		i := rapid.IntRange(0, len(sources)-1).Draw(t, "source")
		sources[i] = append(sources[i], event{item{
			now - rapid.IntRange(0, int(delay.Seconds())).Draw(t, "delay"), id,
			rapid.SampledFrom([]string{"a", "a", "b", "c"}).Draw(t, "key"), rapid.ByteRange(0, 7).Draw(t, "kind"),
		}, Stamp{Source: i, Sources: len(sources), Position: uint64(id + 1)}})
	}
	return sources
}

func interleave(t *rapid.T, sources [][]event) (all []event) {
	all = rapid.Permutation(slices.Concat(sources...)).Draw(t, "turns")
	next := make([]int, len(sources))
	for i, e := range all {
		all[i] = sources[e.Source][next[e.Source]]
		next[e.Source]++
	}
	return all
}

// slowSpans finds the windows of one event by their definition.
func slowSpans(a Assign, e event, all []event) (spans []Span) {
	t := eventTime(e)
	switch {
	case a.Func != nil:
		return slices.Compact(a.Func(t))
	case a.Gap > 0:
		first, last := e.Value.at, e.Value.at
		for range all {
			for _, o := range all {
				if o.Value.key == e.Value.key && seconds(first-o.Value.at) < a.Gap && seconds(o.Value.at-last) < a.Gap {
					first, last = min(first, o.Value.at), max(last, o.Value.at)
				}
			}
		}
		return []Span{{second(first), second(last).Add(a.Gap)}}
	}
	for start := t; start.Add(a.Size).After(t); start = start.Add(-time.Second) {
		if start.UnixNano()%int64(a.Slide) == 0 {
			spans = append(spans, Span{start, start.Add(a.Size)})
		}
	}
	return spans
}

func slowPanes(a Assign, events []event) map[string][]int {
	panes := map[string][]int{}
	for _, e := range events {
		for _, s := range slowSpans(a, e, events) {
			name := fmt.Sprint(e.Value.key, s.Start.Unix(), s.End.Unix())
			panes[name] = append(panes[name], e.Value.id)
			slices.Sort(panes[name])
		}
	}
	return panes
}

// finalPanes keeps the last revisions, and checks the order of the panes.
func finalPanes(t require.TestingT, all []idsPane) map[string][]int {
	panes, revisions, closed := map[string][]int{}, map[string]int{}, time.Time{}
	for _, p := range all {
		name := fmt.Sprint(p.Key, p.Start.Unix(), p.End.Unix())
		if before, ok := panes[name]; ok {
			require.Greater(t, p.Revision, revisions[name])
			require.Len(t, p.Value, len(before)+1)
			require.Subset(t, p.Value, before)
		}
		if p.Revision == 0 {
			require.False(t, p.End.Before(closed))
			closed = p.End
		}
		panes[name], revisions[name] = p.Value, p.Revision
	}
	return panes
}

func TestWindowsAgreeWithTheOracleForEveryOrderThatWaitAllows(t *testing.T) {
	testsize.Checks(t, 500, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		w := drawWindow(t)
		events := interleave(t, drawSources(t, w.Wait))
		panes, want := collect(w.Over(source(events))), slowPanes(w.Assign, events)
		require.Equal(t, want, finalPanes(t, panes))
		require.Len(t, panes, len(want))
	})
}

// The program recovers, and passes the event again unless the operator has counted it.
func TestWindowsAgreeWithTheOracleAfterPanics(t *testing.T) {
	testsize.Checks(t, 300, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		w := drawWindow(t)
		events := interleave(t, drawSources(t, w.Wait))
		var user habittest.Callback
		add, combine := w.Add, w.Combine
		switch function := rapid.SampledFrom([]string{"Time", "Add", "Combine"}).Draw(t, "function"); {
		case function == "Time":
			w.Time = func(e event) time.Time { user.Run(); return eventTime(e) }
		case function == "Add" && w.Assign.Func == nil:
			w.Add = func(a []int, e event) []int { user.Run(); return add(a, e) }
		default:
			w.Combine = func(a, b []int) []int { user.Run(); return combine(a, b) }
		}
		o := must(w.Open())
		var panes []idsPane
		for i, e := range events {
			user.Read = func() { require.EqualValues(t, i+1, o.Metrics().Read) }
			user.Do(t, func() {
				for p, err := range o.Over(source([]event{e}, errPause)) {
					if err == nil {
						panes = append(panes, p)
					}
				}
			})
			panes = append(panes, feed(o)...)
			if m := o.Metrics(); m.Taken == uint64(i) && rapid.Bool().Draw(t, "again") {
				panes = append(panes, feed(o, e)...)
			}
			if o.Metrics().Taken == uint64(i) {
				events = events[:i]
				break
			}
		}
		require.Equal(t, slowPanes(w.Assign, events), finalPanes(t, append(panes, collect(o.Over(source(at())))...)))
		require.Equal(t, OperatorMetrics{Read: uint64(len(events)), Taken: uint64(len(events))}, o.Metrics())
	})
}

func TestAPanicInARevisionSparesLaterWindows(t *testing.T) {
	w, fails := ids(Sliding(seconds(4), seconds(1))), false
	combine := w.Combine
	w.Revise, w.Combine = time.Minute, func(a, b []int) []int {
		if fails {
			panic(habittest.ErrPanic)
		}
		return combine(a, b)
	}
	o := must(w.Open())
	feed(o, at(1, 3, 5)...)
	fails = true
	require.True(t, habittest.Survive(func() { feed(o, at(2)...) }))
	fails = false
	require.Contains(t, show(collect(o.Over(source(at())))), "2-6[2 3 5]")
}

func TestAPanicInRestoreLeavesTheStateUnchanged(t *testing.T) {
	fails := false
	step := Is(func(event) bool {
		if fails {
			panic(habittest.ErrPanic)
		}
		return true
	})
	o := must(pattern(10, step, step, step).Open())
	feed(o, at(1)...)
	saved := must(o.Save())
	feed(o, at(2)...)
	before := must(o.Save())
	fails = true
	require.True(t, habittest.Survive(func() { o.Restore(saved) }))
	require.Equal(t, before, must(o.Save()))
}

// risingwavelabs/risingwave#23270.
func TestNoEventDisappearsUnseen(t *testing.T) {
	testsize.Checks(t, 1000, 100_000)
	rapid.Check(t, func(t *rapid.T) {
		w, events := drawWindow(t), interleave(t, drawSources(t, seconds(15)))
		var taken []event
		var panes []idsPane
		var late, rejected uint64
		w.MaxKeys, w.OnLate = rapid.SampledFrom([]int{0, 0, 5}).Draw(t, "limit"), func(event, error) { late++ }
		o := must(w.Open())
		for _, e := range events {
			before := late + rejected
			for p, err := range o.Over(source([]event{e}, errPause)) {
				if err == nil {
					panes = append(panes, p)
				} else if errors.Is(err, coterie.ErrOverloaded) {
					rejected++
				}
			}
			if late+rejected == before {
				taken = append(taken, e)
			}
			require.LessOrEqual(t, o.Metrics().Keys, cmp.Or(w.MaxKeys, math.MaxInt))
		}
		require.Equal(t, slowPanes(w.Assign, taken), finalPanes(t, append(panes, collect(o.Over(source(at())))...)))
		require.Equal(t, OperatorMetrics{Read: uint64(len(events)), Taken: uint64(len(taken)), Late: late, Refused: rejected}, o.Metrics())
	})
}

func TestResultDoesNotDependOnThePaceOfSources(t *testing.T) {
	testsize.Checks(t, 500, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		w, sources := drawWindow(t), drawSources(t, seconds(15))
		var inTime []event
		for _, events := range sources {
			newest := -1000
			for _, e := range events {
				newest = max(newest, e.Value.at)
				mark := second(newest).Add(-w.Wait - w.Revise)
				closed := slices.ContainsFunc(slowSpans(w.Assign, e, nil), func(s Span) bool { return !s.End.After(mark) })
				if !closed && (w.Assign.Gap == 0 || !eventTime(e).Before(mark)) {
					inTime = append(inTime, e)
				}
			}
		}
		require.Equal(t, slowPanes(w.Assign, inTime), finalPanes(t, collect(w.Over(source(interleave(t, sources))))))
	})
}

func inSmallChunks[O any](open func() (*Operator[event, O], error)) func() (*Operator[event, O], error) {
	return func() (*Operator[event, O], error) {
		o := must(open())
		o.chunk = 1
		return o, nil
	}
}

// disturbed interrupts the loop by errors and breaks, and then mostly moves the state to a new operator.
func disturbed[O any](t *rapid.T, open func() (*Operator[event, O], error), events []event) (all []O) {
	now := func() bool { return rapid.IntRange(0, 3).Draw(t, "interrupt") == 2 }
	rest := func(yield func(event, error) bool) {
		for len(events) > 0 {
			e := events[0]
			if events = events[1:]; !yield(e, nil) || now() && !yield(event{}, errPause) {
				return
			}
		}
	}
	for o, again := must(open()), true; again; {
		again = false
		for output, err := range o.Over(rest) {
			if err == nil {
				all = append(all, output)
			}
			if again = err != nil || now(); again {
				break
			}
		}
		if now() {
			continue
		}
		saved, before := must(o.Save()), o.Metrics()
		o = must(open())
		require.NoError(t, o.Restore(saved))
		require.Equal(t, before, o.Metrics())
	}
	return all
}

func TestResultDoesNotDependOnBatchBoundaries(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	rapid.Check(t, func(t *rapid.T) {
		w, p, events := drawWindow(t), drawPattern(t).Pattern, interleave(t, drawSources(t, seconds(8)))
		// The brackets show the order of all calls, which decides how floats round.
		calls := Window[event, string, string]{
			Assign: w.Assign, Wait: w.Wait, Revise: w.Revise, Time: eventTime, Key: eventKey,
			Add: func(a string, e event) string { return fmt.Sprint(a, " ", e.Value.id) }, Combine: func(a, b string) string { return "(" + a + b + ")" },
		}
		require.Equal(t, collect(calls.Over(source(events))), disturbed(t, inSmallChunks(calls.Open), events))
		require.Equal(t, collect(w.Over(source(events))), disturbed(t, w.Open, events))
		require.Equal(t, collect(p.Over(source(events))), disturbed(t, p.Open, events))
	})
}

func TestRestoreAfterARevisionKeepsTheOrderOfKeys(t *testing.T) {
	w := ids(Sliding(seconds(2), time.Second))
	w.Wait, w.Revise = seconds(5), time.Minute
	keyed := func(key string, t int) event { return event{Value: item{key: key, at: t}} }
	o, restored := must(w.Open()), must(w.Open())
	feed(o, keyed("x", 0), keyed("a", 0), keyed("b", 20), keyed("a", 20), keyed("a", 0))
	require.NoError(t, restored.Restore(must(o.Save())))
	o.watermark.Mark, restored.watermark.Mark = instantOf(second(20)), instantOf(second(20)) // passes empty windows
	require.Equal(t, show(collect(o.Over(source(at())))), show(collect(restored.Over(source(at())))))
}

func TestCombineGetsTheEarlierValueFirst(t *testing.T) {
	for _, assign := range []Assign{Session(seconds(2)), Sliding(seconds(5), seconds(1))} {
		w := ids(assign)
		w.Combine = func(a, b []int) []int { return append(a, b...) }
		events := at(1, 2, 3, 4, 5, 6, 7, 8, 9)
		require.Equal(t, slowPanes(assign, events), finalPanes(t, collect(w.Over(source(events)))))
	}
}

// hazelcast/hazelcast-jet#1152.
func TestSessionsThatTouchStayApart(t *testing.T) {
	for wait := range 4 {
		w := ids(Session(seconds(2)))
		w.Wait = seconds(wait)
		require.Equal(t, "1-3[1]3-6[3 4]", show(collect(w.Over(source(at(1, 3, 4))))))
	}
}

// hazelcast/hazelcast-jet#747, apache/beam#18677.
func TestLateEventNeverMovesASession(t *testing.T) {
	w, events := ids(Session(seconds(10))), source(at(5, 12, 25, 21, 18, 9, 11, 3))
	require.Equal(t, "5-22[5 12]25-35[25]", show(collect(w.Over(events))))
	w.Revise = time.Minute
	require.ErrorContains(t, firstError(w.Over(events)), "Window.Revise")
}

func TestLongerReviseOpensNoForgottenWindow(t *testing.T) {
	w := ids(Tumbling(seconds(10)))
	old := must(w.Open())
	feed(old, at(1, 30)...)
	w.Revise = time.Hour
	o := must(w.Open())
	require.NoError(t, o.Restore(must(old.Save())))
	require.Empty(t, feed(o, at(2)...))
	require.EqualValues(t, 1, o.Metrics().Late)
}

// apache/flink#3191.
func TestSlidingWindowStoresAnEventOnce(t *testing.T) {
	adds, combines := 0, 0
	o := must(Window[int, int, int]{
		Assign: Sliding(time.Hour, time.Second), Time: second, Key: func(int) int { return 0 },
		Add: func(n, _ int) int { adds++; return n + 1 }, Combine: func(a, b int) int { combines++; return a + b },
	}.Open())
	const events = 8000
	for i := range events {
		for _, p := range feed(o, i) {
			require.Equal(t, min(i, 3600), p.Value)
		}
		require.LessOrEqual(t, o.Metrics().Keys, min(i+1, 3602))
		require.LessOrEqual(t, combines, 4*i)
	}
	require.Equal(t, events, adds)
}

func heapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestOpenWindowTakesAtMost64Bytes(t *testing.T) {
	testsize.Long(t)
	for _, assign := range []Assign{Tumbling(time.Hour), Sliding(time.Hour, time.Hour/2), Session(time.Hour)} {
		sum := func(a, b int) int { return a + b }
		o := must(Window[int, int, int]{
			Assign: assign, Time: func(int) time.Time { return second(1) }, Key: func(i int) int { return i }, Add: sum, Combine: sum,
		}.Open())
		before := heapBytes()
		for keys := 1; keys <= 40_000; keys++ {
			if feed(o, keys); keys%5000 == 0 {
				require.LessOrEqual(t, (heapBytes()-before)/o.Metrics().Keys-16, 64)
			}
		}
		require.NoError(t, firstError(o.Over(source([]int{}))))
		require.Less(t, heapBytes()-before, 100_000, "closed windows keep no memory")
		runtime.KeepAlive(o)
	}
}

func TestWrongWindowNamesItsField(t *testing.T) {
	type window = Window[event, string, []int]
	unread := func(func(event, error) bool) { t.Error("the source was read") }
	for field, spoil := range map[string]func(*window){
		"Assign needs":        func(w *window) { w.Assign = Tumbling(0) },
		"Assign needs either": func(w *window) { w.Assign.Gap = 1 },
		"Assign.Size":         func(w *window) { w.Assign = Tumbling(-1) },
		"Assign.Slide":        func(w *window) { w.Assign = Sliding(1, 2) },
		"Assign.Slide is 0s":  func(w *window) { w.Assign = Sliding(1, 0) },
		"Assign.Gap":          func(w *window) { w.Assign = Session(math.MaxInt64) },
		"Combine":             func(w *window) { w.Combine = nil },
		"Combine is":          func(w *window) { w.Assign, w.Combine = Session(1), nil },
		"Time":                func(w *window) { w.Time = nil },
		"Key":                 func(w *window) { w.Key = nil },
		"Add":                 func(w *window) { w.Add = nil },
		"Wait":                func(w *window) { w.Wait = -1 },
		"Idle":                func(w *window) { w.Idle = -1 },
		"Skip":                func(w *window) { w.Skip = -1 },
		"Skip and Idle":       func(w *window) { w.Skip, w.Idle = 1, 1 },
		"Revise":              func(w *window) { w.Revise = -1 },
		"MaxAhead":            func(w *window) { w.MaxAhead = -1 },
		"MaxKeys":             func(w *window) { w.MaxKeys = -1 },
	} {
		w := ids(Sliding(2, 1))
		spoil(&w)
		require.ErrorContains(t, firstError(w.Over(unread)), "Window."+field)
	}
}

func TestWindowRejectsBadEvents(t *testing.T) {
	w := ids(Tumbling(seconds(10)))
	w.MaxKeys = 1
	require.Equal(t, &LimitError{"b", "MaxKeys", 1}, firstError(w.Over(source([]event{{Value: item{key: "a"}}, {Value: item{key: "b"}}}))))
	require.ErrorContains(t, firstError(w.Over(source([]event{{Stamp: Stamp{Source: 1}}}))), "Stamp.Source")
	o := must(w.Open())
	require.NoError(t, firstError(o.Over(source(at(1, 11, 21)))), "each event makes room for itself")
	require.ErrorIs(t, firstError(o.Over(source(at(31)))), errEnded)

	var reason error
	w.Assign, w.OnLate = Assign{Func: func(time.Time) []Span { return nil }}, func(_ event, err error) { reason = err }
	require.Empty(t, collect(w.Over(source(at(1)))))
	require.Equal(t, ErrNoSpan, reason)
	w.Assign.Func = func(t time.Time) []Span { return []Span{{t.Add(-1), t}} }
	require.ErrorContains(t, firstError(w.Over(source(at(1)))), "must contain the time")

	nan := Window[event, float64, []int]{Assign: Tumbling(1), Time: eventTime, Add: w.Add, Key: func(event) float64 { return math.NaN() }}
	require.ErrorIs(t, firstError(nan.Over(source(at(1)))), errNaN)
}
