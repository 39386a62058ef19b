package consistency_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/historyload"
)

// One operation judges a linearizable history of 10 busy clients on one register.
func BenchmarkLinearizable(b *testing.B) {
	for _, n := range []int{1000, 10_000} {
		b.Run(fmt.Sprintf("ops=%d", n), func(b *testing.B) {
			clients := historyload.RegisterClients(10)
			history := clients.Record(n)
			b.ReportAllocs()
			for b.Loop() {
				clients.Judge(b, history)
			}
		})
	}
}

// One operation judges a strictly serializable history of list-append transactions.
func BenchmarkListAppend(b *testing.B) {
	for _, n := range []int{1000, 10_000} {
		b.Run(fmt.Sprintf("txns=%d", n), func(b *testing.B) {
			history := historyload.ListAppends(n)
			b.ReportAllocs()
			for b.Loop() {
				historyload.JudgeListAppends(b, history)
			}
		})
	}
}
