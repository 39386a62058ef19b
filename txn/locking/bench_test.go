package locking_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
	"github.com/coterie-go/coterie/txn/locking"
)

// One operation is a transaction in memory that reads and writes two keys, without conflicts.
func BenchmarkUpdate(b *testing.B) {
	update := txnload.OnLocking(locking.WoundWait)(b)
	workload.Run(b, txnload.StoreCallers, func(caller, n int) error {
		return update(func() {}, txnload.StoreKey(true, caller, 7*n), txnload.StoreKey(true, caller, 7*n+1))
	})
}
