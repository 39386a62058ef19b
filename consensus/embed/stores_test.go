package embed

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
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

// atFirstTerm returns a Trace that calls f once, when the node learns of the first election.
func atFirstTerm(f func()) func(raft.TraceEvent) {
	once := sync.OnceFunc(f)
	return func(e raft.TraceEvent) {
		if e.Term > 0 {
			once()
		}
	}
}

// A change of rules needs all members. The third initial member stops before the cluster has a leader.
func TestQueuesHaveTheirRulesFromTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		cut := make(chan struct{})
		c.change = func(cfg *Config) {
			if link := cfg.Transport; cfg.ID == "c" {
				cfg.Raft = func(rc *raft.Config) { rc.Trace = atFirstTerm(func() { _ = link.Close(); close(cut) }) }
			}
		}
		c.start("abc", "abc")
		<-cut
		c.stop("c")
		a := c.ready("abc").nodes["a"]
		require.NoError(t, a.Queues().Declare(soon(t), mq.Queue{Name: "small", Topics: orders.Topics, MaxBytes: 1000}))
		_, err := a.Queues().Commit(soon(t), mq.Batch{Publish: []mq.Message{{Topic: "order.placed", Body: make([]byte, 2000)}}})
		require.ErrorIs(t, err, coterie.ErrTooLarge)
		_, err = a.Queues().List(soon(t))
		require.NoError(t, err)
	})
}
