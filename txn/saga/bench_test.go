package saga_test

import (
	"strconv"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
	"github.com/coterie-go/coterie/txn/saga"
)

// One operation is a saga of four empty steps with a journal on disk, from one of 16 callers.
func BenchmarkRun(b *testing.B) {
	e, err := saga.Start(saga.Config{Journal: txnload.TxnLog(b, b.TempDir()), Definitions: []saga.Definition{txnload.Saga(4)}})
	workload.Check(b, err)
	workload.Cleanup(b, e.Close)
	workload.Run(b, 16, func(_, n int) error { return e.Run(b.Context(), "bench", strconv.Itoa(n), nil) })
}
