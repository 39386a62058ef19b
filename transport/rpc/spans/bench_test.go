package spans_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/observeload"
)

// One operation is an empty call through the interceptor of a client, as the first span of a trace or as a child.
func BenchmarkClient(b *testing.B) {
	for _, sample := range []float64{1, -1} {
		for _, position := range []string{"first", "child"} {
			b.Run(fmt.Sprintf("sampled=%v/span=%s", sample > 0, position), func(b *testing.B) {
				observeload.Span(b, sample, position == "child")
			})
		}
	}
}
