package onbeam

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/beam/sdks/v2/go/pkg/beam"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/log"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/register"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/runners/prism"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/testing/teststream"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/replication/stream"
)

type event struct {
	Milli int64
	Key   string
	Value int
}

func (e event) time() time.Time { return time.UnixMilli(e.Milli) }
func (e event) key() string     { return e.Key }

// stats has unexported fields, and its zero value is not neutral.
type stats struct{ sum, least int }

func (a stats) combine(b stats) stats { return stats{a.sum + b.sum, min(a.least, b.least)} }

func statsBy(assign stream.Assign) stream.Window[event, string, stats] {
	return stream.Window[event, string, stats]{
		Assign: assign, Time: event.time, Key: event.key, Combine: stats.combine, Wait: time.Second,
		Add: func(a stats, e event) stats {
			if a.sum == 0 {
				return stats{e.Value, e.Value}
			}
			return a.combine(stats{e.Value, e.Value})
		},
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

const gap = 301 // milliseconds; random events have even times, so no two of their sessions touch

var (
	transforms = map[string]*Transform[event, string, stats]{}
	sums       = must(Register("sums", stream.Window[event, string, int]{
		Assign: stream.Tumbling(time.Minute), Time: event.time, Key: event.key,
		Add: func(a int, e event) int { return a + e.Value }, Combine: func(a, b int) int { return a + b },
	}))
)

func TestMain(m *testing.M) {
	folded := statsBy(stream.Tumbling(time.Second))
	folded.Combine = nil
	for name, w := range map[string]stream.Window[event, string, stats]{
		"tumbling": statsBy(stream.Tumbling(700 * time.Millisecond)), "folded": folded,
		"sliding": statsBy(stream.Sliding(time.Second, 300*time.Millisecond)), "session": statsBy(stream.Session(gap * time.Millisecond)),
	} {
		transforms[name] = must(Register(name, w))
	}
	register.Function1x0(note)
	register.Function1x0(addUp)
	register.Function1x0(addUpStats)
	register.Function1x1(eventAt)
	register.Function2x0(generate)
	register.Emitter1[event]()
	log.LogLevel = "error"
	beam.Init()
	m.Run()
}

// Prism runs its workers in this process, so they can report through variables.
var (
	mu    sync.Mutex
	noted []string
	total atomic.Int64
)

func note(value beam.T) {
	mu.Lock()
	defer mu.Unlock()
	noted = append(noted, fmt.Sprint(value))
}

// both returns the panes and the events without a time, from package stream and from Prism.
func both(t *testing.T, name string, events []event) (local, onPrism []string) {
	t.Helper()
	w := transforms[name].window
	w.OnLate = func(e event, _ error) { local = append(local, fmt.Sprint(e)) }
	for pane, err := range w.Over(func(yield func(event, error) bool) {
		slices.Values(events)(func(e event) bool { return yield(e, nil) })
	}) {
		local = append(local, fmt.Sprint(must(pane, err)))
	}
	pipeline, s := beam.NewPipelineWithRoot()
	panes, timeless := transforms[name].Apply(s, beam.CreateList(s, events))
	beam.ParDo0(s, note, beam.Reshuffle(s, panes)) // the shuffle encodes the panes
	beam.ParDo0(s, note, timeless)
	slices.Sort(local)
	return local, execute(t, pipeline)
}

// execute returns the noted values, sorted.
func execute(t *testing.T, pipeline *beam.Pipeline) (values []string) {
	t.Helper()
	must(prism.Execute(t.Context(), pipeline))
	mu.Lock()
	defer mu.Unlock()
	values, noted = noted, nil
	slices.Sort(values)
	return values
}

func TestPanesEqualThePanesOfPrism(t *testing.T) {
	seeds := 4
	if os.Getenv("COTERIE_SOAK") == "1" {
		seeds = 100
	}
	for name := range transforms {
		for seed := range seeds {
			random, events := rand.New(rand.NewPCG(uint64(seed), 0)), []event{{Milli: time.Time{}.UnixMilli()}}
			for now := []int64{1.8e12, 1000}[seed%2]; len(events) < 500; now += 2 * random.Int64N(50) {
				events = append(events, event{now - 2*random.Int64N(500), strconv.Itoa(random.IntN(5)), 1 + random.IntN(1000)})
			}
			local, onPrism := both(t, name, events)
			require.Greater(t, len(local), 50)
			require.Equal(t, local, onPrism, "%s, seed %d", name, seed)
		}
	}
}

func TestPrismMergesSessionsThatTouch(t *testing.T) {
	local, onPrism := both(t, "session", []event{{1000, "a", 1}, {1000 + gap, "a", 1}})
	require.Len(t, local, 2)
	require.Len(t, onPrism, 1, "if Prism has changed, correct the package comment")
}

func eventAt(milli int64) event { return event{milli, "a", 1} }

func TestWindowWaitsBehindTheWatermarkOfBeam(t *testing.T) {
	for _, name := range []string{"tumbling", "folded"} {
		live := teststream.NewConfig()
		for _, now := range []int64{7100, 8500, 9500} { // the last event is over Wait after the end of its window
			require.NoError(t, errors.Join(live.AdvanceWatermark(now), live.AddElements(now, int64(7100))))
		}
		require.NoError(t, live.AdvanceWatermarkToInfinity())
		pipeline, s := beam.NewPipelineWithRoot()
		panes, _ := transforms[name].Apply(s, beam.ParDo(s, eventAt, teststream.Create(s, live)))
		beam.ParDo0(s, note, panes)
		got := execute(t, pipeline)
		require.Len(t, got, 1)
		require.Contains(t, got[0], "a {2 1}")
	}
}

func TestEventThatMovesIntoAnExpiredWindowIsCounted(t *testing.T) {
	for name, c := range map[string]struct{ stamp, sum, behind int64 }{
		"its own time": {7100, 2, 0}, "a delay within Wait": {8999, 2, 0}, "a longer delay": {9500, 1, 1},
	} {
		live := teststream.NewConfig()
		for _, stamp := range []int64{7050, c.stamp} {
			require.NoError(t, errors.Join(live.AdvanceWatermark(stamp), live.AddElements(stamp, int64(7100))))
		}
		require.NoError(t, live.AdvanceWatermarkToInfinity())
		pipeline, s := beam.NewPipelineWithRoot()
		panes, _ := transforms["folded"].Apply(s, beam.ParDo(s, eventAt, teststream.Create(s, live)))
		beam.ParDo0(s, addUpStats, panes)
		var behind int64
		for _, counter := range must(prism.Execute(t.Context(), pipeline)).Metrics().AllMetrics().Counters() {
			if counter.Name() == "folded.behind" {
				behind += counter.Result()
			}
		}
		require.Equal(t, c.sum, total.Swap(0), name)
		require.Equal(t, c.behind, behind, name)
	}
}

func addUpStats(p stream.Pane[string, stats]) { total.Add(int64(p.Value.sum)) }

func TestExpiryFollowsTheFirstPaneOfAnEvent(t *testing.T) {
	for name, transform := range transforms {
		for at := int64(0); at < 2000; at += 50 {
			for pane, err := range transform.window.Over(func(yield func(event, error) bool) { yield(eventAt(at), nil) }) {
				require.Equal(t, must(pane, err).End.Add(transform.window.Wait).UnixMilli(), transform.expiry(at), name)
				break
			}
		}
	}
}

func TestRegisterRejects(t *testing.T) {
	late := statsBy(stream.Tumbling(time.Second))
	late.OnLate = func(event, error) {}
	for _, w := range []stream.Window[event, string, stats]{
		late, statsBy(stream.Session(time.Microsecond)), statsBy(stream.Assign{Func: func(time.Time) []stream.Span { return nil }}),
	} {
		_, err := Register("new", w)
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
	require.ErrorIs(t, RegisterPattern("new", stream.Pattern[event, string]{}), errors.ErrUnsupported)
	_, err := Register("session", statsBy(stream.Assign{}))
	require.Regexp(t, "(?s)Window.Assign.*before beam.Init.*has this name", err)
}

const benchmarkEvents = 1_000_000

func generate(_ []byte, emit func(event)) {
	random, keys := rand.New(rand.NewPCG(1, 0)), make([]string, 10_000)
	for i := range keys {
		keys[i] = "key-" + strconv.Itoa(i)
	}
	for i := range int64(benchmarkEvents) {
		emit(event{1.8e12 + i, keys[random.IntN(len(keys))], 1})
	}
}

func addUp(p stream.Pane[string, int]) { total.Add(int64(p.Value)) }

// BenchmarkPrism sums a million events of 10,000 keys by minute. The events are a millisecond apart.
func BenchmarkPrism(b *testing.B) {
	measure := func(impl string, run func()) {
		b.Run("work=tumbling/impl="+impl, func(b *testing.B) {
			before := cputime.Used()
			for b.Loop() {
				run()
				require.EqualValues(b, benchmarkEvents, total.Swap(0))
			}
			b.ReportMetric(float64(cputime.Since(before))/float64(b.N*benchmarkEvents), "cpu-ns/event")
		})
	}
	measure("coterie", func() {
		for pane, err := range sums.window.Over(func(yield func(event, error) bool) { generate(nil, func(e event) { yield(e, nil) }) }) {
			addUp(must(pane, err))
		}
	})
	measure("prism", func() {
		pipeline, s := beam.NewPipelineWithRoot()
		panes, _ := sums.Apply(s, beam.ParDo(s, generate, beam.Impulse(s)))
		beam.ParDo0(s, addUp, panes)
		must(prism.Execute(b.Context(), pipeline))
	})
}
