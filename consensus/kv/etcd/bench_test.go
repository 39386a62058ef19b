package etcd_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/coterie-go/coterie/consensus/kv/etcd"
	"github.com/coterie-go/coterie/lock/leased"
)

// Each call runs through the adapter and through etcd's own client, on one server without syncs.
// A value has 256 bytes. One operation of the lock is an acquisition and its release.
func BenchmarkCall(b *testing.B) {
	c, ctx, value := startCluster(b, 1), b.Context(), make([]byte, 256)
	plain := c.dial(b)
	replica, client := c.connect(b, etcd.Config{Client: plain})
	locks, err := leased.New(leased.Config{Replica: replica})
	require.NoError(b, err)
	defer locks.Close()
	session, err := concurrency.NewSession(plain)
	require.NoError(b, err)
	defer session.Close()
	mutex := concurrency.NewMutex(session, "lock")
	must(client.Put(ctx, "key", value))(b)
	must(plain.Put(ctx, "key", string(value)))(b)
	for _, row := range []struct {
		name string
		call func() error
	}{
		{"call=put/impl=coterie", func() error { return second(client.Put(ctx, "key", value)) }},
		{"call=put/impl=clientv3", func() error { return second(plain.Put(ctx, "key", string(value))) }},
		{"call=get/impl=coterie", func() error { return second(client.Get(ctx, "key")) }},
		{"call=get/impl=clientv3", func() error { return second(plain.Get(ctx, "key")) }},
		{"call=lock/impl=coterie", func() error { return locks.Do(ctx, "lock", func(context.Context, uint64) error { return nil }) }},
		{"call=lock/impl=clientv3", func() error { return errors.Join(mutex.Lock(ctx), mutex.Unlock(ctx)) }},
	} {
		b.Run(row.name, func(b *testing.B) {
			for b.Loop() {
				require.NoError(b, row.call())
			}
		})
	}
}
