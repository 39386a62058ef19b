package percolator_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/txn/percolator"
)

// One operation is a transaction that writes two of 1,000 keys of a store in memory.
func BenchmarkUpdate(b *testing.B) {
	db, err := percolator.Open(percolator.Config{Store: &percolator.MemoryStore{}, Oracle: &percolator.MemoryOracle{}})
	workload.Check(b, err)
	workload.Cleanup(b, db.Close)
	value := make([]byte, 16)
	b.ReportAllocs()
	for n := 0; b.Loop(); n = (n + 2) % 1000 {
		workload.Check(b, db.Update(b.Context(), func(tx *percolator.Tx) error {
			return errors.Join(tx.Put(strconv.Itoa(n), value), tx.Put(strconv.Itoa(n+1), value))
		}))
	}
}
