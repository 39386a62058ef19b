package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sort"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/wal"
)

type reader = func(context.Context, Read) ([]event, error)

// logOf serves the events, each from its Logged time on, and then returns an error or is silent.
func logOf(events []event, end error) reader {
	events = slices.Clone(events)
	for i := range events {
		events[i].Position = uint64(i + 1)
	}
	return func(_ context.Context, r Read) ([]event, error) {
		rest := events[r.After:]
		if len(rest) == 0 {
			return nil, end
		}
		return rest[:min(r.Max, sort.Search(len(rest), func(i int) bool { return rest[i].Logged.After(time.Now()) }))], nil
	}
}

// job is a task with a State and a Sink. By default it counts by key, and emits each id.
type job struct {
	Config[item]
	counts State[string, int]
	sink   Sink[string]
	got    []Output[string]
}

func newJob(d *disk, sources ...reader) *job {
	j := &job{Config: Config[item]{Name: "job", Journal: d, Snapshots: d}}
	for i, read := range sources {
		j.Sources = append(j.Sources, Source[item]{fmt.Sprint("log", i), read})
	}
	j.Parts = map[string]Part{"counts": &j.counts, "sink": &j.sink}
	j.sink.Send = func(_ context.Context, outputs []Output[string]) error {
		return d.do(func() { j.got = append(j.got, outputs...) })
	}
	j.Build = func(events *Flow[event]) {
		events.Each(func(e event) { j.count(e); j.sink.Emit(fmt.Sprint(e.Value.id)) })
	}
	return j
}

func (j *job) count(e event) {
	n, _ := j.counts.Get(e.Value.key)
	j.counts.Set(e.Value.key, n+1)
}

func (j *job) emitPane(p idsPane) { j.sink.Emit(show([]idsPane{p})) }

func (j *job) withWindow(w Window[event, string, []int]) *job {
	j.Build = func(events *Flow[event]) { w.On(events, "window").Each(j.emitPane) }
	return j
}

// keepLog returns the log. Read it after the task has stopped.
func (j *job) keepLog() *strings.Builder {
	log := new(strings.Builder)
	j.Log = slog.New(slog.NewTextHandler(log, nil))
	return log
}

func (j *job) run() error {
	task, err := Start(j.Config)
	if err != nil {
		return err
	}
	<-task.Done()
	return task.Close()
}

func (j *job) runFor(t *testing.T, d time.Duration) Metrics {
	t.Helper()
	task := must(Start(j.Config))
	time.Sleep(d)
	require.NoError(t, task.Close())
	return task.Metrics()
}

func (j *job) outputs() string { return fmt.Sprint(j.got) }

// distinct drops repeats as a receiver does, and checks that they are true repeats.
func (j *job) distinct(t require.TestingT) (values []string) {
	for _, o := range j.got {
		if int(o.Number) == len(values)+1 {
			values = append(values, o.Value)
		}
		require.Equal(t, values[o.Number-1], o.Value)
	}
	return values
}

// rollUp gathers panes by their ends.
func rollUp(size int) Window[idsPane, string, []int] {
	return Window[idsPane, string, []int]{
		Assign: Tumbling(seconds(size)), Time: func(p idsPane) time.Time { return p.End.Add(-1) }, Key: func(idsPane) string { return "all" },
		Add: func(a []int, p idsPane) []int { return append(a, p.Value...) },
	}
}

func TestKilledTaskEndsLikeAnUndisturbedTask(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	rapid.Check(t, func(t *rapid.T) {
		w, p, sources := drawWindow(t), drawPattern(t), drawSources(t, seconds(8))
		if len(sources) > 1 {
			w.Revise = 0
		}
		prepare := func(d *disk) *job {
			var logs []reader
			for _, events := range sources {
				logs = append(logs, logOf(events, ErrEnd))
			}
			j, w := newJob(d, logs...), w
			w.OnLate = func(e event, _ error) { j.sink.Emit(fmt.Sprint("late", e.Value)) }
			j.Build = func(events *Flow[event]) {
				events.Each(j.count)
				panes := attach(events, "window", inSmallChunks(w.Open))
				panes.Each(j.emitPane)
				rollUp(10).On(panes, "roll-up").Each(func(p idsPane) { j.sink.Emit(fmt.Sprint(p.End, len(p.Value))) })
				p.On(Map(events, func(e event) event { return event{Value: e.Value} }), "pattern").Each(func(m Match[event, string]) { j.sink.Emit(fmt.Sprint(m)) })
			}
			return j
		}
		d := newDisk()
		calm, j := prepare(newDisk()), prepare(d)
		require.NoError(t, calm.run())
		j.sink.Max, d.lazy = 3, rapid.Bool().Draw(t, "lazy")
		for _, crashAt := range append(rapid.SliceOfN(rapid.IntRange(1, 60), 5, 12).Draw(t, "crashes"), 0) {
			d.steps, d.crashAt = 0, crashAt
			j.Batch, j.SnapshotBytes = rapid.IntRange(1, 5).Draw(t, "batch"), 1000*rapid.IntRange(0, 3).Draw(t, "interval")
			if err := j.run(); !errors.Is(err, errCrash) {
				require.NoError(t, err)
			}
		}
		want, got := calm.distinct(t), j.distinct(t)
		if len(sources) > 1 {
			slices.Sort(want)
			slices.Sort(got)
		}
		require.Equal(t, want, got)
		a, b := must(Start(calm.Config)), must(Start(j.Config))
		require.NoError(t, errors.Join(a.Close(), b.Close()))
		require.Equal(t, a.Metrics().Operators, b.Metrics().Operators)
		require.Equal(t, maps.Collect(calm.counts.All()), maps.Collect(j.counts.All()))
	})
}

func TestTaskSendsRecordedOutputsAgain(t *testing.T) {
	for atMostOnce, want := range map[bool]string{false: "[{1 call 1} {2 call 2} {3 call 3}]", true: "[{3 call 3}]"} {
		j, calls := newJob(newDisk(), logOf(at(1, 2), nil)), 0
		j.Build = func(events *Flow[event]) {
			events.Each(func(event) { calls++; j.sink.Emit(fmt.Sprint("call ", calls)) })
		}
		send := j.sink.Send
		j.sink.AtMostOnce, j.sink.Send = atMostOnce, func(context.Context, []Output[string]) error { return errCrash }
		require.ErrorIs(t, j.run(), errCrash)
		j.sink.Send, j.Sources[0].Read = send, logOf(at(1, 2, 3), ErrEnd)
		require.NoError(t, j.run())
		require.NoError(t, j.run(), "a start after a clean stop repeats nothing")
		require.Equal(t, want, j.outputs())
	}
}

func TestLostPositionStopsTheTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := fmt.Errorf("truncated: %w", io.EOF)
		j := newJob(newDisk(), logOf(at(1, 2), lost)).withWindow(ids(Tumbling(seconds(10))))
		task := must(Start(j.Config))
		require.ErrorIs(t, task.Await(t.Context(), 0, 3), lost)
		require.ErrorContains(t, task.Close(), `source "log0", after position 2`)
		j.Sources[0].Read = func(context.Context, Read) ([]event, error) { return []event{{Stamp: Stamp{Position: 2}}}, nil }
		require.ErrorContains(t, j.run(), "positions must rise")
		j.Sources[0].Read = logOf(at(1, 2, 3), ErrEnd)
		require.NoError(t, j.run())
		require.Equal(t, "[{1 0-10[1 2 3]}]", j.outputs())
		j.Sources[0].Read = logOf(at(1, 2, 3, 4), ErrEnd)
		require.ErrorIs(t, j.run(), errEnded)
	})
}

func TestFailedFlowRecordsNoPartOfAnEvent(t *testing.T) {
	j, failure := newJob(newDisk(), logOf(at(1, 2), ErrEnd)), errPause
	build := j.Build
	j.Build = func(events *Flow[event]) {
		build(FlatMap(events, func(e event, emit func(event)) error { emit(e); return failure }))
	}
	task := must(Start(j.Config))
	require.ErrorContains(t, task.Await(t.Context(), 0, 1), `source "log0", position 1`)
	require.ErrorIs(t, task.View(func() { t.Error("View shows a torn state") }), errPause)
	require.Empty(t, j.got)
	failure = nil
	require.NoError(t, j.run())
	require.Equal(t, "[{1 1} {2 2}]", j.outputs())
}

func TestRejectedEventStopsTheTaskUnlessItSheds(t *testing.T) {
	var log strings.Builder
	w, events := ids(Tumbling(seconds(10))), at(11, 12, 13, 1)
	w.MaxKeys, events[1].Value.key = 1, "other"
	j := newJob(newDisk(), logOf(events, ErrEnd)).withWindow(w)
	require.ErrorIs(t, j.run(), coterie.ErrOverloaded)
	j.Shed, j.Log = true, slog.New(slog.NewTextHandler(&log, nil))
	require.NoError(t, j.run())
	require.Equal(t, "[{1 10-20[11 13]}]", j.outputs())
	require.Regexp(t, "(?s)WARN.*other.*WARN.*late", log.String())
}

func TestAwaitWaitsForTheDiskAndViewDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, begun := newDisk(), time.Now()
		j := newJob(d, logOf(at(1, 2), nil))
		d.sync = time.Second
		task := must(Start(j.Config))
		synctest.Wait()
		require.NoError(t, task.View(func() { require.Equal(t, 1, j.counts.Len()) }))
		require.Empty(t, j.got)
		require.NoError(t, task.Await(t.Context(), 0, 2))
		require.Equal(t, 3*d.sync, time.Since(begun), "two heads and the batch")
		require.ErrorContains(t, task.Await(t.Context(), 1, 1), "1 sources")
		require.NoError(t, task.Close())
		require.ErrorIs(t, task.Await(t.Context(), 0, 3), coterie.ErrClosed)
		require.ErrorIs(t, task.Savepoint(t.Context(), "late"), coterie.ErrClosed)
	})
}

func TestStuckSinkBoundsTheWorkAndCloseEndsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJob(newDisk(), logOf(make([]event, 1000), nil))
		j.Batch, j.sink.Send = 1, func(ctx context.Context, _ []Output[string]) error { return backoff.Sleep(ctx, time.Hour) }
		task := must(Start(j.Config))
		time.Sleep(time.Minute)
		require.ErrorIs(t, task.Close(), context.Canceled)
		taken, _ := j.counts.Get("")
		require.Less(t, taken, 3*maxCommits)
	})
}

func TestLargeWindowTakesSeveralRecords(t *testing.T) {
	const keys = 2000
	events := make([]event, keys, keys+1)
	for i := range events {
		events[i].Value.key = fmt.Sprint(i)
	}
	for _, assign := range []Assign{Tumbling(seconds(2)), Sliding(seconds(3), seconds(2)), Session(seconds(2))} {
		d := newDisk()
		j := newJob(d, logOf(append(events, at(100)...), errPause))
		j.Batch, j.SnapshotBytes, j.Build = 2*keys, 1<<30, func(events *Flow[event]) {
			second := rollUp(2)
			second.Key = func(p idsPane) string { return p.Key }
			second.On(ids(assign).On(events, "first"), "second").Each(func(p idsPane) {
				if j.count(event{Value: item{key: p.Key}}); p.Start.Unix() == 0 {
					j.sink.Emit(p.Key + strings.Repeat(" ", 5*maxOutputBytes/2/keys))
				}
			})
		}
		d.crashAt = 10 // after the first batch
		require.ErrorIs(t, must(Start(j.Config)).Await(t.Context(), 0, keys+1), errCrash)
		d.crashAt = 0
		task := must(Start(j.Config))
		require.NoError(t, task.Await(t.Context(), 0, keys+1))
		task.Close()
		require.Len(t, j.distinct(t), keys)
		require.Equal(t, keys, j.counts.Len())
		for _, record := range d.records {
			require.Less(t, len(record), 2*maxOutputBytes)
		}
	}
}

func TestFailedSourceStopsAStuckSinkAndOtherSinksGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJob(newDisk(), logOf(at(1), errPause))
		stuck := &Sink[event]{Send: func(ctx context.Context, _ []Output[event]) error { <-ctx.Done(); return ctx.Err() }}
		build := j.Build
		j.Parts["first"], j.Build = stuck, func(events *Flow[event]) { events.Each(stuck.Emit); build(events) }
		require.ErrorIs(t, j.run(), errPause)
		require.Equal(t, "[{1 1}]", j.outputs())
	})
}

func TestOperatorDoesNotRunAheadOfItsConsumer(t *testing.T) {
	first, second := ids(Tumbling(time.Second)), ids(Sliding(seconds(2), time.Second/4))
	first.Wait = time.Hour
	j, newest, lag := newJob(newDisk(), logOf(at(upTo(50, 1)...), ErrEnd)), 0, 0
	j.Build = func(events *Flow[event]) {
		events = Map(attach(events, "first", inSmallChunks(first.Open)), func(p idsPane) event { newest = p.Value[0]; return at(newest)[0] })
		attach(events, "second", inSmallChunks(second.Open)).Each(func(p idsPane) { lag = max(lag, newest-int(p.End.Unix())) })
	}
	require.NoError(t, j.run())
	require.Equal(t, []int{49, 1}, []int{newest, lag})
}

func TestEventsMayComeWhileAWindowIsHalfClosed(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	rapid.Check(t, func(t *rapid.T) {
		w, events := drawWindow(t), drawSources(t, seconds(8))[0]
		for i := range events {
			events[i].Stamp = Stamp{}
		}
		var got []idsPane
		j := newJob(newDisk(), logOf(at(0), ErrEnd))
		j.Build = func(one *Flow[event]) {
			all := FlatMap(one, func(_ event, emit func(event)) error {
				for _, e := range events {
					emit(e)
				}
				return nil
			})
			attach(all, "window", inSmallChunks(w.Open)).Each(func(p idsPane) { got = append(got, p) })
		}
		require.NoError(t, j.run())
		require.Equal(t, collect(w.Over(source(events))), got)
	})
}

// journalInField keeps a log where coterie.As does not look.
type journalInField struct {
	*disk
	log *wal.Log
}

func TestWrongConfigNamesItsField(t *testing.T) {
	_, err := Start(Config[item]{From: "../x", Batch: -1, Poll: -1, SnapshotBytes: -1})
	for _, field := range []string{"Name", "From", "Sources", "Build", "Journal", "Snapshots", "Batch", "Poll", "SnapshotBytes"} {
		require.ErrorContains(t, err, "Config."+field)
	}
	for fault, spoil := range map[string]func(*job){
		"Sources[0]":                      func(j *job) { j.Sources[0].Read = nil },
		`"window": stream: Window.Assign`: func(j *job) { j.withWindow(ids(Assign{})) },
		`"window" is not the only name`:   func(j *job) { j.withWindow(ids(Tumbling(1))).Parts["window"] = new(Value[int]) },
		`"x" is not the only name`:        func(j *job) { j.Parts["x"] = &j.sink },
		`"x" is nil`:                      func(j *job) { j.Parts["x"] = nil },
		"cannot be saved; use":            func(j *job) { j.Parts["x"] = new(Value[any]) },
		"holds a pointer or a time.Time":  func(j *job) { j.Parts["x"] = new(State[time.Time, int]) },
		"Sink.Send":                       func(j *job) { j.sink.Send = nil },
		"hides the method CheckPlace":     func(j *job) { j.Journal = journalInField{newDisk(), new(wal.Log)} },
		"in use":                          func(j *job) { j.Drop = []string{"sink"} },
	} {
		j := newJob(newDisk(), logOf(nil, ErrEnd))
		spoil(j)
		require.ErrorContains(t, j.run(), fault)
	}
}
