package benchmarks

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/workload/crdtload"
	"github.com/coterie-go/coterie/internal/testkit/workload/walload"
	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/replication/wal"
)

type streamOrder struct {
	milli int64
	shop  string
	kind  int
}

func (o streamOrder) at() time.Time { return time.UnixMilli(o.milli) }
func (o streamOrder) key() string   { return o.shop }

func streamOrders(n int) (orders []streamOrder) {
	random, shops := rand.New(rand.NewPCG(1, 0)), crdtload.SetKeys(10_000)
	for i := range int64(n) {
		orders = append(orders, streamOrder{1.8e12 + i, shops[random.IntN(len(shops))], random.IntN(3)})
	}
	return orders
}

func streamOf(orders []streamOrder) iter.Seq2[streamOrder, error] {
	return func(yield func(streamOrder, error) bool) {
		for i := 0; i < len(orders) && yield(orders[i], nil); {
			i++
		}
	}
}

func streamSum(assign stream.Assign) stream.Window[streamOrder, string, int] {
	return stream.Window[streamOrder, string, int]{
		Assign: assign, Time: streamOrder.at, Key: streamOrder.key, Wait: 10 * time.Second,
		Add: func(sum int, _ streamOrder) int { return sum + 1 }, Combine: func(a, b int) int { return a + b },
	}
}

func streamOver(orders []streamOrder, assign stream.Assign) (total int) {
	for pane, err := range streamSum(assign).Over(streamOf(orders)) {
		total += orPanic(pane.Value, err)
	}
	return total
}

// streamLoop keeps a map for each window. The size and the slide are milliseconds.
func streamLoop(orders []streamOrder, size, slide int64) (total int) {
	var open []map[string]int
	first := orders[0].milli/slide - size/slide + 1
	for i := 0; i < len(orders) || len(open) > 0; i++ {
		for ; len(open) > 0 && (i == len(orders) || first*slide+size <= orders[i].milli); open, first = open[1:], first+1 {
			for _, sum := range open[0] {
				total += sum
			}
		}
		for i < len(orders) && int64(len(open))*slide < size {
			open = append(open, map[string]int{})
		}
		for _, sums := range open {
			sums[orders[i].shop]++
		}
	}
	return total
}

type streamCost struct{ cpu, rate float64 }

// streamRow measures one row. If the base has run, the row also shows its ratios to the base.
func streamRow(b *testing.B, name string, events int, base streamCost, run func(*testing.B) (right bool)) (cost streamCost) {
	b.Run(name, func(b *testing.B) {
		before := cputime.Used()
		for b.Loop() {
			if !run(b) {
				b.Fatal("wrong result")
			}
		}
		cost = streamCost{float64(cputime.Since(before)) / float64(b.N*events), float64(b.N*events) / b.Elapsed().Seconds()}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(cost.cpu, "cpu-ns/event")
		b.ReportMetric(cost.rate, "events/s")
		if base.rate > 0 {
			b.ReportMetric(cost.cpu/base.cpu, "cpu-ratio")
			b.ReportMetric(cost.rate/base.rate, "speed-ratio")
		}
	})
	return cost
}

// BenchmarkStream sums a million events of 10,000 keys. The events are a millisecond apart, and each row consumes all panes.
// A tumbling window has a minute. The sliding window has an hour, slides by a second, and yields 46 panes for each event.
//
// The ratios of the tumbling row are to the map loop, and the ratios of batch=1 are to the wal. All other ratios are to the
// tumbling row. The slow rows take only the first events.
func BenchmarkStream(b *testing.B) {
	orders := streamOrders(1_000_000)
	n, none := len(orders), streamCost{}
	loop := streamRow(b, "work=tumbling/impl=map", n, none, func(*testing.B) bool { return streamLoop(orders, 60_000, 60_000) == n })
	tumbling := streamRow(b, "work=tumbling/impl=coterie", n, loop, func(*testing.B) bool { return streamOver(orders, stream.Tumbling(time.Minute)) == n })
	streamRow(b, "work=sliding/impl=map", 1000, tumbling, func(*testing.B) bool { return streamLoop(orders[:1000], 3_600_000, 1000) == 3600*1000 })
	streamRow(b, "work=sliding/impl=coterie", n, tumbling, func(*testing.B) bool { return streamOver(orders, stream.Sliding(time.Hour, time.Second)) == 3600*n })
	streamRow(b, "work=session/impl=coterie", n, tumbling, func(*testing.B) bool { return streamOver(orders, stream.Session(30*time.Second)) == n })
	streamRow(b, "work=pattern/impl=coterie", n, tumbling, func(*testing.B) bool { return streamMatches(orders) > n/10 })

	const few = 2000
	appends := streamRow(b, "work=task/batch=1/impl=wal", few, none, func(b *testing.B) bool {
		log := walload.WAL(b, b.TempDir(), false)
		for range few {
			orPanic(0, log.Append(make([]byte, 256)))
		}
		return log.Close() == nil
	})
	for _, row := range []struct {
		batch, events int
		base          streamCost
	}{{1, few, appends}, {100, n / 5, tumbling}, {10_000, n, tumbling}} {
		events := make([]stream.Event[streamOrder], row.events)
		for i := range events {
			events[i].Value, events[i].Position = orders[i], uint64(i+1)
		}
		streamRow(b, fmt.Sprintf("work=task/batch=%d/impl=coterie", row.batch), row.events, row.base,
			func(b *testing.B) bool { return streamTask(b, events, row.batch) == row.events })
	}
}

// streamMatches looks for three steps within a minute. Each event fits one step.
func streamMatches(orders []streamOrder) (matches int) {
	is := func(kind int) stream.Step[streamOrder] {
		return stream.Is(func(o streamOrder) bool { return o.kind == kind })
	}
	p := stream.Pattern[streamOrder, string]{Steps: stream.Seq(is(0), is(1), is(2)), Within: time.Minute, Time: streamOrder.at, Key: streamOrder.key}
	for _, err := range p.Over(streamOf(orders)) {
		matches += orPanic(1, err)
	}
	return matches
}

// streamTask runs the tumbling sum on a synced wal, with a sink for the panes. The latency is from the read of a batch until Await
// returns, under full load.
func streamTask(b *testing.B, events []stream.Event[streamOrder], batch int) (total int) {
	type pane = stream.Pane[string, int]
	log, reads := walload.WAL(b, b.TempDir(), false), make(chan time.Time, len(events)/batch)
	sink := &stream.Sink[pane]{Send: func(_ context.Context, outputs []stream.Output[pane]) error {
		for _, o := range outputs {
			total += o.Value.Value
		}
		return nil
	}}
	task := orPanic(stream.Start(stream.Config[streamOrder]{
		Name: "sums", Journal: log, Snapshots: orPanic(wal.OpenSnapshots(b.TempDir())), Batch: batch, Parts: map[string]stream.Part{"sink": sink},
		Sources: []stream.Source[streamOrder]{{Name: "orders", Read: func(_ context.Context, r stream.Read) ([]stream.Event[streamOrder], error) {
			if int(r.After) == len(events) {
				return nil, stream.ErrEnd
			}
			reads <- time.Now()
			return events[r.After:][:r.Max], nil
		}}},
		Build: func(events *stream.Flow[stream.Event[streamOrder]]) {
			orders := stream.Map(events, func(e stream.Event[streamOrder]) streamOrder { return e.Value })
			streamSum(stream.Tumbling(time.Minute)).On(orders, "sums").Each(sink.Emit)
		},
	}))
	var latencies []time.Duration
	for position := batch; position <= len(events); position += batch {
		orPanic(0, task.Await(b.Context(), 0, uint64(position)))
		latencies = append(latencies, time.Since(<-reads))
	}
	<-task.Done()
	slices.Sort(latencies)
	b.ReportMetric(float64(latencies[len(latencies)/2].Microseconds()), "p50-us")
	return orPanic(orPanic(total, task.Close()), log.Close())
}
