// Package walload holds the shared benchmark work of replication/wal.
package walload

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/wal"
)

// RecordSize is the bytes of each record of a log.
const RecordSize = 64

// WAL opens a log, and closes it at the end of the benchmark.
func WAL(b *testing.B, dir string, noSync bool) *wal.Log {
	b.Helper()
	log, err := wal.Open(wal.Config{Dir: dir, Owner: "bench", NoSync: noSync})
	workload.Check(b, err)
	workload.Cleanup(b, log.Close)
	return log
}

// AppendRecords makes b.N appends from so many goroutines. It passes the number of the goroutine to appendOne.
func AppendRecords(b *testing.B, appenders int, appendOne func(int, []byte) error) {
	b.Helper()
	var left atomic.Int64
	left.Store(int64(b.N))
	var wg sync.WaitGroup
	b.ReportAllocs()
	b.ResetTimer()
	begun := time.Now()
	for i := range appenders {
		wg.Go(func() {
			record := []byte(strings.Repeat(string(rune('a'+i%26)), RecordSize))
			for left.Add(-1) >= 0 {
				if err := appendOne(i, record); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	b.ReportMetric(float64(b.N)/time.Since(begun).Seconds(), "records/s")
	b.StopTimer()
}

// RecordBatch returns 1,000 records.
func RecordBatch() [][]byte {
	batch := make([][]byte, 1000)
	for i := range batch {
		batch[i] = []byte(strings.Repeat("r", RecordSize))
	}
	return batch
}

// ReportRecords reports the MB/s of so many records, without their headers.
func ReportRecords(b *testing.B, records int) {
	b.Helper()
	b.ReportMetric(float64(records)*RecordSize/1e6/b.Elapsed().Seconds(), "MB/s")
}

// ReplayWAL opens, reads and closes a log in each operation. The number of records is a multiple of 1,000.
func ReplayWAL(b *testing.B, records int) {
	b.Helper()
	cfg, batch := wal.Config{Dir: b.TempDir(), Owner: "bench", NoSync: true}, RecordBatch()
	log, err := wal.Open(cfg)
	workload.Check(b, err)
	for range records / len(batch) {
		workload.Check(b, log.Append(batch...))
	}
	workload.Check(b, log.Close())
	read := 0
	b.ReportAllocs()
	for b.Loop() {
		log, err := wal.Open(cfg)
		workload.Check(b, err)
		workload.Check(b, log.Replay(func([]byte) error {
			read++
			return nil
		}))
		workload.Check(b, log.Close())
	}
	if read != b.N*records {
		b.Fatalf("read %d of %d records", read, b.N*records)
	}
	ReportRecords(b, read)
}
