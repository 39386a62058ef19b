package mvcc_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
	"github.com/coterie-go/coterie/internal/workload/stores"
)

// One operation is a transaction in memory that reads and writes two keys, without conflicts.
func BenchmarkUpdate(b *testing.B) {
	update := stores.OnMVCC(b)
	workload.Run(b, stores.StoreCallers, func(caller, n int) error {
		return update(func() {}, stores.StoreKey(true, caller, 7*n), stores.StoreKey(true, caller, 7*n+1))
	})
}
