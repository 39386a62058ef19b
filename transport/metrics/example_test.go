package metrics_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/coterie-go/coterie/transport/metrics"
)

func Example() {
	type Shop struct {
		Orders map[string]uint64 `metric:"label=country" help:"Orders that were paid."`
	}
	snapshot := func() Shop { return Shop{Orders: map[string]uint64{"fr": 7}} } // or node.Metrics

	set := new(metrics.Set)
	if err := metrics.Add(set, "shop", metrics.Labels{"node": "a"}, snapshot); err != nil {
		log.Fatal(err)
	}
	set.WriteText(context.Background(), os.Stdout) // or http.Handle("/metrics", set)
	// Output:
	// # HELP shop_orders_total Orders that were paid.
	// # TYPE shop_orders_total counter
	// shop_orders_total{country="fr",node="a"} 7
	// # HELP shop_up It is 1 if the source answered this scrape, and 0 if its values are old.
	// # TYPE shop_up gauge
	// shop_up{node="a"} 1
}

func ExampleHistogram() {
	var latency metrics.Histogram
	for i := range 100 {
		latency.Record(time.Duration(i+1) * time.Millisecond)
	}
	fmt.Println(latency.Count(), latency.SumSeconds(), latency.Quantile(0.99).Round(time.Millisecond))
	// Output: 100 5.05 99ms
}

func ExampleObjective() {
	objective, err := metrics.NewObjective(0.99, 30*24*time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	for i := range 1000 {
		objective.Record(i >= 4)
	}
	fmt.Printf("budget left: %.0f%%, alert: %v\n", 100*objective.Budget(), objective.Err())
	// Output: budget left: 60%, alert: <nil>
}
