package mvcc_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
)

// One operation is a transaction in memory that reads and writes two keys, without conflicts.
func BenchmarkUpdate(b *testing.B) {
	update := workload.OnMVCC(b)
	workload.Run(b, workload.StoreCallers, func(caller, n int) error {
		return update(func() {}, workload.StoreKey(true, caller, 7*n), workload.StoreKey(true, caller, 7*n+1))
	})
}
