package sqllock

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkAcquireRelease measures the Client without a server. BenchmarkLock in internal/checks/databases uses PostgreSQL.
func BenchmarkAcquireRelease(b *testing.B) {
	c := new(memoryTable).client(b)
	b.ReportAllocs()
	for b.Loop() {
		require.NoError(b, take(b, c).Release(b.Context()))
	}
}
