package stream_test

import (
	"context"
	"fmt"
	"iter"
	"log"
	"time"

	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/transport/host"
)

type Order struct {
	Second int64
	Shop   string
	Cents  int
}

func (o Order) At() time.Time { return time.Unix(o.Second, 0) }

func orders(all ...Order) iter.Seq2[Order, error] {
	return func(yield func(Order, error) bool) {
		for i := 0; i < len(all) && yield(all[i], nil); {
			i++
		}
	}
}

func Example() {
	revenue := stream.Window[Order, string, int]{
		Assign: stream.Tumbling(time.Minute),
		Time:   Order.At,
		Key:    func(o Order) string { return o.Shop },
		Add:    func(cents int, o Order) int { return cents + o.Cents },
		Wait:   10 * time.Second, // an order may come this much after a newer order
	}
	for pane, err := range revenue.Over(orders(Order{30, "rome", 5}, Order{65, "rome", 7}, Order{58, "rome", 1})) {
		fmt.Println(pane.Start.Format(time.TimeOnly), pane.Key, pane.Value, err)
	}
	// Output:
	// 00:00:00 rome 6 <nil>
	// 00:01:00 rome 7 <nil>
}

// A join is a window over merged sources.
func ExampleMerge() {
	type event = stream.Event[Order]
	sales := stream.Events(orders(Order{5, "rome", 9}, Order{70, "rome", 4}), Order.At)
	refunds := stream.Events(orders(Order{20, "rome", 2}), Order.At)
	join := stream.Window[event, string, [2]int]{
		Assign: stream.Tumbling(time.Minute),
		Time:   func(e event) time.Time { return e.Value.At() },
		Key:    func(e event) string { return e.Value.Shop },
		Add:    func(cents [2]int, e event) [2]int { cents[e.Source] += e.Value.Cents; return cents },
	}
	for pane, err := range join.Over(stream.Merge(sales, refunds)) {
		fmt.Println(pane.Key, "sold", pane.Value[0], "refunded", pane.Value[1], err)
	}
	// Output:
	// rome sold 9 refunded 2 <nil>
	// rome sold 4 refunded 0 <nil>
}

// A thief tries a card twice, and then makes a large purchase.
func ExamplePattern() {
	tiny, large := func(o Order) bool { return o.Cents < 5 }, func(o Order) bool { return o.Cents > 900 }
	fraud := stream.Pattern[Order, string]{
		Steps:  stream.Seq(stream.Times(2, stream.Is(tiny)), stream.Is(large)),
		Within: time.Minute,
		Time:   Order.At,
		Key:    func(o Order) string { return o.Shop },
	}
	for match, err := range fraud.Over(orders(Order{1, "rome", 1}, Order{2, "rome", 50}, Order{3, "rome", 2}, Order{4, "rome", 999})) {
		fmt.Println(match.Events, err)
	}
	// Output: [{1 rome 1} {3 rome 2} {4 rome 999}] <nil>
}

// A service takes the journal and the snapshots from replication/wal.
func ExampleStart() {
	source := func(_ context.Context, r stream.Read) ([]stream.Event[int], error) {
		if r.After == 3 {
			return nil, stream.ErrEnd
		}
		return []stream.Event[int]{{Value: 5, Stamp: stream.Stamp{Position: r.After + 1}}}, nil
	}
	var total stream.Value[int]
	sink := &stream.Sink[int]{Max: 1, Send: func(_ context.Context, outputs []stream.Output[int]) error {
		_, err := fmt.Print(outputs)
		return err
	}}
	task, err := stream.Start(stream.Config[int]{
		Name: "sales", Sources: []stream.Source[int]{{Name: "till", Read: source}},
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		Parts: map[string]stream.Part{"total": &total, "sink": sink},
		Build: func(events *stream.Flow[stream.Event[int]]) {
			events.Each(func(e stream.Event[int]) { total.Set(total.Get() + e.Value); sink.Emit(total.Get()) })
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	<-task.Done()
	fmt.Println("", task.Close())
	// Output: [{1 5}][{2 10}][{3 15}] <nil>
}
