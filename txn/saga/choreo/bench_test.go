package choreo_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/saga/choreo"
)

// One operation is a saga of one empty step in one service, from Begin to Forget.
func BenchmarkSaga(b *testing.B) {
	store, err := locking.Open(locking.Config{})
	workload.Check(b, err)
	var shop *choreo.Service[*locking.Tx]
	ctx, nothing := b.Context(), func(context.Context, *locking.Tx, saga.Call) ([]choreo.Event, error) { return nil, nil }
	shop, err = choreo.Start(ctx, choreo.Config[*locking.Tx]{
		Name: "shop", Steps: map[string]choreo.Step[*locking.Tx]{"ordered": {Do: nothing}}, Update: store.Update,
		Send: func(ctx context.Context, _ string, payload []byte) error { return shop.Handle(ctx, payload) },
	})
	workload.Check(b, err)
	workload.Cleanup(b, shop.Close)
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		id := strconv.Itoa(n)
		workload.Check(b, shop.Begin(ctx, id, choreo.Event{To: "shop", Name: "ordered"}))
		workload.Check(b, shop.Wait(ctx, id))
		workload.Check(b, shop.Forget(ctx, "shop", id))
	}
}
