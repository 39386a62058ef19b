package mvcc_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
)

// One operation is a transaction in memory that reads and writes two keys, without conflicts.
func BenchmarkUpdate(b *testing.B) {
	update := txnload.OnMVCC(b)
	workload.Run(b, txnload.StoreCallers, func(caller, n int) error {
		return update(func() {}, txnload.StoreKey(true, caller, 7*n), txnload.StoreKey(true, caller, 7*n+1))
	})
}
