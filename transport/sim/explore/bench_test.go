package explore_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/sim/explore"
)

// BenchmarkCheck visits all states of two nodes that send three messages each.
func BenchmarkCheck(b *testing.B) {
	model := bells([]string{"x", "y", "ask"}, []string{"x", "y", "ask"})
	b.ReportAllocs()
	for b.Loop() {
		result, err := explore.Check(model)
		require.NoError(b, err)
		require.True(b, result.Complete())
	}
}
