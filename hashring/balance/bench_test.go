package balance_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/hashring/balance"
)

// BenchmarkPick picks a backend by the power of two choices, and reports a successful call.
func BenchmarkPick(b *testing.B) {
	for _, n := range []int{10, 1000} {
		b.Run(fmt.Sprint("backends=", n), func(b *testing.B) {
			backends := make([]int, n)
			for i := range backends {
				backends[i] = i
			}
			lb, err := balance.NewPowerOfTwo(balance.Config[int]{}, backends...)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				picked, err := lb.Pick("")
				if err != nil {
					b.Fatal(err)
				}
				picked.Done(balance.Result{})
			}
		})
	}
}
