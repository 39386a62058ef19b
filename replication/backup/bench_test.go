package backup_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport/host"
)

// One operation is a full backup of an mvcc store with 8,000 values of 16 bytes, into memory.
func BenchmarkTakeFull(b *testing.B) {
	sources := map[string]backup.Source{"store": txnload.MVCC(b, true)}
	b.ReportAllocs()
	for b.Loop() {
		_, err := backup.New(&host.MemorySnapshots{}).TakeFull(b.Context(), sources)
		workload.Check(b, err)
	}
}
