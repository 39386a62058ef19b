package plan_test

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie/quorum/plan"
)

func Example() {
	node := plan.Availability(99*time.Hour, time.Hour)
	fmt.Printf("a majority of 3 works %.4f%% of the time\n", 100*plan.Survival(2, 3, node))
	fmt.Printf("four nines permit %.0f s a month\n", plan.Downtime(4, 30*24*time.Hour))
	fmt.Println(plan.Servers(1000, 10*time.Millisecond, 0.2), "workers keep 80% of the requests from waiting")
	// Output:
	// a majority of 3 works 99.9702% of the time
	// four nines permit 259 s a month
	// 14 workers keep 80% of the requests from waiting
}

// A checkpoint takes 2 s, and a restart takes 10 s.
func ExampleRecovery() {
	for _, interval := range []time.Duration{30 * time.Second, 5 * time.Minute} {
		mean, worst := plan.Recovery(interval, 2*time.Second, 10*time.Second)
		fmt.Printf("%v between checkpoints: mean %.0f s, worst %.0f s\n", interval, mean, worst)
	}
	// Output:
	// 30s between checkpoints: mean 26 s, worst 42 s
	// 5m0s between checkpoints: mean 161 s, worst 312 s
}

// More nodes, or a larger node? A job takes 100 s on one node, and each further node adds 1 s of coordination.
func ExampleScaleOut() {
	const work, price = 100 * time.Second, 0.01
	for _, n := range []int{1, 10, 40} {
		out, outCost := plan.ScaleOut(n, work, time.Second, price)
		up, upCost := plan.ScaleUp(n, work, price)
		fmt.Printf("times %d: more nodes %.1f s for $%.2f, a larger node %.1f s for $%.2f\n", n, out, outCost, up, upCost)
	}
	// Output:
	// times 1: more nodes 100.0 s for $1.00, a larger node 100.0 s for $1.00
	// times 10: more nodes 19.0 s for $1.90, a larger node 30.3 s for $3.03
	// times 40: more nodes 41.5 s for $16.60, a larger node 21.3 s for $8.53
}
