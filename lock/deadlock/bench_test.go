package deadlock_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/lock/deadlock"
)

// One operation is the choice of a victim in a graph that is one cycle.
func BenchmarkVictims(b *testing.B) {
	for _, n := range []int{10, 1000} {
		b.Run(fmt.Sprint("processes=", n), func(b *testing.B) {
			process := func(i int) deadlock.Process { return deadlock.Process{Node: "a", Name: strconv.Itoa(i % n)} }
			var g deadlock.Graph
			for i := range n {
				g.Add(deadlock.Edge{Waiter: process(i), Holder: process(i + 1), Version: 1})
			}
			b.ReportAllocs()
			for b.Loop() {
				_, err := g.Victims(func(c deadlock.Cycle) deadlock.Process { return c[0].Waiter })
				workload.Check(b, err)
			}
		})
	}
}
