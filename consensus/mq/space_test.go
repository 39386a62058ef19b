package mq

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func sized(topic string, bytes int) Message { return Message{Topic: topic, Body: make([]byte, bytes)} }

// Each stage makes its message larger. The earlier stages always go first, so they use up every reserve that they can reach.
func TestPipelineWorksAFullStoreOff(t *testing.T) {
	full := int64(max(testsize.N(30_000, 100_000), 30_000))
	for name, limit := range map[string]int64{"as it was": full, "lowered": full / 10} {
		d, stages := newDirect(Config{MaxBytes: full}), []string{"a", "b", "c", "d"}
		for _, stage := range stages {
			d.declare(named(stage))
		}
		accepted := d.fill(func(int) Message { return sized("a", 100) })
		d.limit(limit)
		held := make([][]Delivery, len(stages))
		for i := 0; i < len(stages); i++ {
			if held[i] = append(held[i], d.takeAll(stages[i])...); len(held[i]) == 0 {
				continue
			}
			b := Batch{Ack: held[i][:1]}
			if i < len(stages)-1 {
				b.Publish = []Message{sized(stages[i+1], 400*(i+1))}
			}
			if d.try(b) == nil {
				held[i], i = held[i][1:], -1
			}
			require.Less(t, d.store.state.used(), full*5/4, name)
		}
		require.EqualValues(t, accepted, d.info("d").Acknowledged, name)
	}
}

// Each stage may enlarge its message, shrink it or keep its size. Messages wait at two stages when the store becomes full.
func TestAnyPipelineWorksAFullStoreOff(t *testing.T) {
	testsize.OneGoroutine(t)
	testsize.Checks(t, 1, 300)
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.SampledFrom([]int{10_000, 200_000, 220_000, 450_000}), 3, 6).Draw(t, "sizes")
		requireWorkedOff(t, sizes, rapid.IntRange(0, len(sizes)-1).Draw(t, "second start"))
	})
	requireWorkedOff(t, []int{10_000, 200_000, 200_000, 220_000}, 0)
	requireWorkedOff(t, []int{10_000, 200_000, 200_000, 220_000, 450_000}, 3)
}

// requireWorkedOff always lets the earliest possible stage go on.
func requireWorkedOff(t require.TestingT, sizes []int, secondStart int) {
	d := newDirect(Config{MaxBytes: 1 << 20})
	stage := func(i int) string { return fmt.Sprint(i) }
	for i := range sizes {
		d.declare(named(stage(i)))
	}
	require.NoError(t, d.publish(sized(stage(secondStart), 10_000)))
	accepted := 1
	for d.publish(sized("0", 10_000)) == nil {
		accepted++
	}
	held := make([][]Delivery, len(sizes))
	for i := 0; i < len(sizes); i++ {
		if held[i] = append(held[i], d.takeAll(stage(i))...); len(held[i]) == 0 {
			continue
		}
		b := Batch{Ack: held[i][:1]}
		if i < len(sizes)-1 {
			b.Publish = []Message{sized(stage(i+1), sizes[i+1])}
		}
		if d.try(b) == nil {
			held[i], i = held[i][1:], -1
		}
	}
	require.EqualValues(t, accepted, d.info(stage(len(sizes)-1)).Acknowledged, "sizes %v", sizes)
}

func TestResultsForEmptyQueuesHaveABound(t *testing.T) {
	d := newDirect(Config{MaxBytes: 1 << 20})
	d.declare(named("in"))
	d.fill(func(int) Message { return sized("in", 1000) })
	var err error
	for i, held := 0, d.takeAll("in"); err == nil; i++ {
		d.declare(named(fmt.Sprint("out", i)))
		err = d.try(Batch{Ack: held[i : i+1], Publish: []Message{sized(fmt.Sprint("out", i), 500_000)}})
	}
	require.ErrorIs(t, err, coterie.ErrOverloaded)
	require.InDelta(t, 10*MaxBatchBytes+1<<18, d.store.state.over(0), 1<<18)
}

func TestSmallPipelinePassesAStuckPipeline(t *testing.T) {
	d := newDirect(Config{MaxBytes: 4 << 20})
	d.declare(named("a"), named("b"), named("unread"), named("small"), named("out"))
	require.NoError(t, d.publish(Message{Topic: "small"}))
	d.fill(func(int) Message { return sized("a", 1000) })
	for held := d.takeAll("a"); d.try(Batch{Ack: held[:1], Publish: []Message{sized("b", 400_000)}}) == nil; held = held[1:] {
		require.NoError(t, d.try(Batch{Ack: d.takeAll("b"), Publish: []Message{sized("unread", 390_000)}}))
	}
	require.NoError(t, d.try(Batch{Ack: d.takeAll("small"), Publish: []Message{sized("out", 100)}}))
}

func TestAtMostOnceQueueIsAStageToo(t *testing.T) {
	testsize.Long(t)
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "a"})
		c.queue(Queue{Name: "b"})
		c.queue(Queue{Name: "c", AtMostOnce: true})
		c.queue(Queue{Name: "d"})
		count := 0
		for ; Publish(c.ctx, c, sized("a", 50_000)) == nil; count++ {
			require.Less(t, count, 100)
		}
		stage := func(from, to string, size int, takes time.Duration) func() {
			return c.background(func(ctx context.Context) error {
				return Process(ctx, c, from, 1, func(context.Context, Delivery) ([]Message, error) {
					time.Sleep(takes)
					return []Message{sized(to, size)}, nil
				})
			})
		}
		defer stage("a", "b", 440_000, 10*time.Millisecond)()
		defer stage("b", "c", 440_000, 0)()
		defer stage("c", "d", 510_000, 2*time.Second)()
		for range count {
			c.ack(c.take("d"))
		}
	})
}

func TestStageBehindAnOvershootGoesOn(t *testing.T) {
	d, in := fullStore()
	require.NoError(t, d.try(Batch{Ack: in[:1], Publish: []Message{{Topic: "a", Delay: time.Hour}}})) // gives its consumers no work
	require.NoError(t, d.finish(in[1:2], "wide", 120_000))
	require.ErrorIs(t, d.finish(in[2:], "a", 2000), coterie.ErrOverloaded)
	require.NoError(t, d.finish(d.takeAll("wide0"), "a", 150_000))
}

// declareTwentyLogs makes a message to the topic "l" count twenty times.
func (d *direct) declareTwentyLogs() {
	for i := range 20 {
		d.declare(Log{Name: fmt.Sprint("l", i), Topics: []string{"l"}})
	}
}

// One message goes round two queues, and writes to logs each time.
func TestCycleCannotGrowAFullStoreForever(t *testing.T) {
	const limit = 32 << 20
	d := newDirect(Config{MaxBytes: limit})
	d.declare(named("0"), named("1"))
	d.declareTwentyLogs()
	require.NoError(t, d.publish(Message{Topic: "0"}))
	d.fill(func(int) Message { return sized("l", 3000) })
	for i := 0; d.try(Batch{Ack: d.takeAll(fmt.Sprint(i % 2)), Publish: []Message{{Topic: fmt.Sprint(1 - i%2)}, sized("l", 25_000)}}) == nil; i++ {
		require.Less(t, d.store.state.used(), int64(limit*7/4+(2*maxSteps+1)*MaxBatchBytes))
	}
}

func TestWideCommitThatDisplacesRecordsPasses(t *testing.T) {
	d := newDirect(Config{MaxBytes: 4 << 20})
	for _, name := range []string{"a", "b", "c"} {
		d.declare(Log{Name: name, Topics: []string{"l"}, MaxMessages: 4000})
	}
	d.declare(named("q"))
	batch := slices.Repeat([]Message{{Topic: "l"}}, 4000)
	require.NoError(t, d.publish(batch...))
	d.fill(func(int) Message { return sized("q", 1000) })
	require.NoError(t, d.publish(batch...))
}

func TestLogLeavesAPartOfTheLastReserve(t *testing.T) {
	d := newDirect(Config{MaxBytes: 1 << 20})
	d.declare(named("in"), named("out"))
	d.declareTwentyLogs()
	d.fill(func(int) Message { return sized("in", 1000) })
	held := d.takeAll("in")
	for d.try(Batch{Ack: held[:1], Publish: []Message{sized("l", 25_000)}}) == nil {
		held = held[1:]
	}
	require.NoError(t, d.try(Batch{Ack: held[:1], Publish: []Message{sized("out", 2000)}}))
}

func TestProcessOfAnAtMostOnceQueueWorksAFullStoreOff(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "in", AtMostOnce: true})
		c.queue(Queue{Name: "q"})
		for range 20 {
			c.publish(sized("in", 100_000))
		}
		defer c.background(func(ctx context.Context) error {
			return Process(ctx, c, "in", 1, func(context.Context, Delivery) ([]Message, error) { return []Message{sized("q", 400_000)}, nil })
		})()
		for range 20 {
			c.ack(c.take("q"))
		}
	})
}

func TestCommitThatDisplacesRecordsPassesInAFullStore(t *testing.T) {
	for _, l := range []Log{{Compact: true}, {MaxMessages: 3}, {MaxBytes: 600}, {MaxMessages: 2, Partitions: 2}} {
		d := newDirect(Config{MaxBytes: 10_000})
		l.Name, l.Topics = "l", []string{"l"}
		d.declare(l, named("q"))
		record := sized("l", 100)
		if l.Compact {
			record.Key = "k"
		}
		require.NoError(t, d.publish(record, record, record, record))
		d.fill(func(int) Message { return Message{Topic: "q"} })
		used := d.store.state.used()
		require.NoError(t, d.publish(record, record), "%+v", l)
		require.Equal(t, used, d.store.state.used())
		record.Body = make([]byte, 1000)
		require.ErrorIs(t, d.publish(record), coterie.ErrOverloaded)
	}
}

func TestBatchThatNeverFitsIsTooLarge(t *testing.T) {
	d := newDirect(Config{MaxBytes: 10_000})
	d.declare(Queue{Name: "count", Topics: []string{"count"}, MaxMessages: 2}, Queue{Name: "bytes", Topics: []string{"bytes"}, MaxBytes: 5000})
	d.declare(named("store"))
	for topic, size := range map[string]int{"count": 1, "bytes": 2000, "store": 4000} {
		m := sized(topic, size)
		require.NoError(t, d.publish(m))
		full, never := d.publish(m, m), d.publish(m, m, m)
		require.ErrorIs(t, full, coterie.ErrOverloaded)
		require.NotErrorIs(t, full, coterie.ErrTooLarge, topic)
		require.ErrorIs(t, never, coterie.ErrOverloaded)
		require.ErrorIs(t, never, coterie.ErrTooLarge, topic)
		must(d.Purge(t.Context(), topic))
	}
}

func TestRepeatedRejectionsStayOutOfTheLog(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Queue{Name: "q", Topics: []string{"q"}, MaxMessages: 1})
	require.NoError(t, d.publish(Message{Topic: "q"}))
	before := d.entries
	for range 100 {
		require.ErrorIs(t, d.publish(Message{Topic: "q"}), coterie.ErrOverloaded)
	}
	require.Equal(t, before+1, d.entries)
	require.NoError(t, d.try(Batch{Ack: d.takeAll("q")}))
	require.NoError(t, d.publish(Message{Topic: "q"}))
}

func TestWideFanOutAllocatesOnlyIfItPasses(t *testing.T) {
	const queues = 300
	d := newDirect(Config{MaxBytes: 20 << 20})
	for i := range queues {
		d.declare(Queue{Name: fmt.Sprint("q", i), Topics: []string{"all"}})
	}
	batch := make([]Message, 2000)
	for i := range batch {
		batch[i] = Message{Topic: "all", ID: fmt.Sprint(i / 2)}
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.ErrorIs(t, d.publish(batch...), coterie.ErrTooLarge)
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(5<<20))
	require.NoError(t, d.publish(batch[:100]...))
	require.Equal(t, 50, d.info(fmt.Sprint("q", queues-1)).Depth, "a copy beyond those that the first plan lists")
}

func liveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestMaxBytesBoundsTheHeap(t *testing.T) {
	limit := int64(max(testsize.N(1<<19, 4<<20), 1<<19))
	keyed := func(n int) Message { return Message{Topic: "q", Key: fmt.Sprint(n), ID: fmt.Sprint(n), TTL: time.Hour} }
	for name, message := range map[string]func(int) Message{"plain": func(int) Message { return Message{Topic: "q"} }, "keyed": keyed} {
		empty := liveBytes()
		d := newDirect(Config{MaxBytes: limit})
		d.declare(Queue{Name: "q", Topics: []string{"q"}, InOrder: name == "keyed"})
		d.fill(message)
		for held := d.takeAll("q"); len(held) > 0; held = d.takeAll("q") {
			for part := range slices.Chunk(held, 1000) {
				var b Batch
				for _, delivery := range part {
					b.Retry = append(b.Retry, Retry{Delivery: delivery, Reason: strings.Repeat("x", 255)})
				}
				require.NoError(t, d.try(b))
			}
		}
		require.Less(t, liveBytes()-empty, 2*limit, name)

		d.pass(time.Minute)
		reasons := map[string]bool{}
		for held := d.takeAll("q"); len(held) > 0; held = d.takeAll("q") {
			reasons[held[0].LastError], reasons[held[len(held)-1].LastError] = true, true
			require.NoError(t, d.try(Batch{Ack: held}))
		}
		require.Equal(t, map[string]bool{strings.Repeat("x", 255): true, reasonDropped: true}, reasons)
		require.Less(t, liveBytes()-empty, max(limit/50, 32<<10), "the emptied queue of %s messages", name)
		require.NoError(t, balanced(d.store))
	}
}

func TestOneEntryEndsABoundedNumberOfDeadlines(t *testing.T) {
	batches := 1 + testsize.N(1, 2)
	d := newDirect(Config{})
	d.declare(named("late"), named("brief"), Log{Name: "l", Topics: []string{"late"}})
	fill := func(m Message) {
		for range batches {
			require.NoError(t, d.publish(slices.Repeat([]Message{m}, MaxBatch)...))
		}
	}
	fill(Message{Topic: "late", Delay: time.Hour})
	require.Equal(t, batches, d.pass(time.Hour))
	require.Equal(t, batches*MaxBatch, d.info("late").Waiting)

	d.declare(Log{Name: "l", Topics: []string{"late"}, MaxMessages: 1})
	require.Equal(t, batches-1, d.pass(0))
	require.Equal(t, 1, d.info("l").Depth)

	fill(Message{Topic: "brief", TTL: time.Second})
	d.now = d.now.Add(time.Minute)
	require.Empty(t, d.takeAll("brief"), "messages that have expired beyond the budget")
}

func TestIndexAgreesWithAMap(t *testing.T) {
	var x index[int, int]
	want := map[int]int{}
	for step := range 20_000 {
		if key := step * 7919 % 2003; step/4000%2 == 0 == (step%5 > 0) {
			x.put(key, step)
			want[key] = step
		} else {
			x.delete(key)
			delete(want, key)
		}
		require.True(t, len(want) == x.len() && want[step%2003] == x.get(step%2003), step)
	}
}

func TestIndexOfASteadySizeDoesNotAllocate(t *testing.T) {
	for _, size := range []int{3, 100} {
		var x index[int, int]
		require.Zero(t, testing.AllocsPerRun(100, func() {
			for key := range size {
				x.put(key, key)
			}
			x.delete(0)
			x.delete(1)
		}), size)
	}
}
