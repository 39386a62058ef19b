package embed

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
)

// As in etcd-io/etcd#12342, a small request must not take the memory of every node.
func TestResultOfATransactionIsBounded(t *testing.T) {
	ctx := t.Context()
	_, s := newDirect(nil)
	require.NoError(t, s.Queues().Declare(ctx, orders))
	must(s.KV().Put(ctx, "large", make([]byte, 1_000_000)))
	txn, batch := order("7")
	txn.Then = append(txn.Then, slices.Repeat([]kv.Op{kv.Get{Span: kv.Key("large")}}, 4)...)
	for _, ctx := range []context.Context{ctx, withOnce(ctx, "key")} {
		_, err := s.Commit(ctx, txn, batch)
		require.ErrorIs(t, err, coterie.ErrTooLarge)
	}
	_, err := s.KV().Txn(ctx, txn)
	require.ErrorIs(t, err, coterie.ErrTooLarge)
	require.Equal(t, 1, must(s.KV().Status(ctx)).Keys)

	txn.Then = txn.Then[:4]
	require.Len(t, must(s.Commit(withOnce(ctx, "key"), txn, batch)).Results[3].KVs, 1)
	require.Equal(t, 1, must(s.Queues().Inspect(ctx, "orders")).Depth)
}
