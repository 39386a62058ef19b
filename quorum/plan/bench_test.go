package plan_test

import (
	"testing"

	"github.com/coterie-go/coterie/quorum/plan"
)

// BenchmarkSurvival computes the chance that a majority of five nodes works.
func BenchmarkSurvival(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		if p := plan.Survival(3, 5, 0.99); !(p > 0.99) {
			b.Fatal(p)
		}
	}
}
