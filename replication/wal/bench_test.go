package wal_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/walload"
)

// One operation appends a record of 64 bytes, and waits for a sync that concurrent appenders share.
func BenchmarkAppend(b *testing.B) {
	for _, n := range []int{1, 64} {
		b.Run(fmt.Sprintf("appenders=%d", n), func(b *testing.B) {
			log := walload.WAL(b, b.TempDir(), false)
			walload.AppendRecords(b, n, func(_ int, record []byte) error { return log.Append(record) })
		})
	}
}

// One operation opens a log, reads its 100,000 records of 64 bytes, and closes it.
func BenchmarkReplay(b *testing.B) { walload.ReplayWAL(b, 100_000) }
