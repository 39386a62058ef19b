package onbeam_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/apache/beam/sdks/v2/go/pkg/beam"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/register"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/runners/prism"

	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/replication/stream/onbeam"
)

type Order struct {
	At    time.Time
	Shop  string
	Cents int
}

var revenue, errRevenue = onbeam.Register("revenue", stream.Window[Order, string, int]{
	Assign: stream.Tumbling(time.Minute),
	Time:   func(o Order) time.Time { return o.At },
	Key:    func(o Order) string { return o.Shop },
	Add:    func(cents int, o Order) int { return cents + o.Cents },
})

func printPane(p stream.Pane[string, int]) {
	fmt.Println(p.Start.Format(time.TimeOnly), p.Key, p.Value)
}

func init() { register.Function1x0(printPane) }

func Example() {
	if errRevenue != nil {
		log.Fatal(errRevenue)
	}
	beam.Init()
	pipeline, s := beam.NewPipelineWithRoot()
	panes, _ := revenue.Apply(s, beam.Create(s, Order{time.Unix(70, 0), "rome", 5}, Order{time.Unix(80, 0), "rome", 7}))
	beam.ParDo0(s, printPane, panes)
	if _, err := prism.Execute(context.Background(), pipeline); err != nil {
		log.Fatal(err)
	}
	// Output: 00:01:00 rome 12
}
