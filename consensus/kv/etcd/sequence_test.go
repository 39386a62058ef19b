package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/etcd"
)

// sequential writes a sequential key, and returns its digits.
func sequential(t *testing.T, client *kv.Client) string {
	t.Helper()
	return must(client.Txn(limited(t), kv.Txn{Then: []kv.Op{kv.Put{Sequential: true}}}))(t).Results[0].Key
}

// After the loss of the sequence key, new and old processes continue after the digits of all keys.
func lostSequence(t *testing.T, c *cluster) {
	ctx, plain := limited(t), c.dial(t)
	for _, damage := range []func(key string) error{
		func(key string) error { return second(plain.Delete(ctx, key)) },
		func(key string) error { return second(plain.Put(ctx, key, "")) },
		func(key string) error { return second(plain.Put(ctx, key, "text")) },
	} {
		prefix := c.prefix()
		_, old := c.connect(t, etcd.Config{Prefix: prefix})
		_, fresh := c.connect(t, etcd.Config{Prefix: prefix})
		sequential(t, old)
		last := "0100000000000000" // no lead reaches these digits
		must(old.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "q/" + last}, kv.Put{Key: "hash/ffffffffffffffff"}}}))(t)
		for _, client := range []*kv.Client{fresh, old} {
			require.NoError(t, damage(prefix+"sequence"))
			next := sequential(t, client)
			require.Greater(t, next, last)
			last = next
		}
	}
}

// One process has read all keys. Before it stores their digits, another process adds a key, and the sequence key is deleted again.
func racingRebuild(t *testing.T, c *cluster) {
	ctx, plain, prefix, last := limited(t), c.dial(t), c.prefix(), ""
	_, other := c.connect(t, etcd.Config{Prefix: prefix})
	_, client := c.connect(t, etcd.Config{Prefix: prefix, Client: c.dial(t, intercept(func(_ context.Context, request any, send func() error) error {
		err := send()
		if _, ok := request.(*pb.RangeRequest); ok && last == "" {
			must(other.Put(ctx, "0100000000000000", nil))(t)
			last = sequential(t, other)
			must(plain.Delete(ctx, prefix+"sequence"))(t)
		}
		return err
	}))})
	next := sequential(t, client)
	require.NotEmpty(t, last)
	require.Greater(t, next, last)
}

// A copy of the sequence key counts, however low the revisions of its new cluster are. The digits never wrap around.
func copiedKeys(t *testing.T, c *cluster) {
	ctx, plain, prefix := limited(t), c.dial(t), c.prefix()
	_, client := c.connect(t, etcd.Config{Prefix: prefix})
	must(plain.Put(ctx, prefix+"sequence", "0100000000000000"))(t)
	require.Greater(t, sequential(t, client), "0100000000000000")
	must(plain.Put(ctx, prefix+"sequence", "0fffffffffffffff"))(t)
	require.ErrorIs(t, second(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Sequential: true}}})), kv.ErrFull)
}

// A process gets its key although another process writes ten keys during each of its requests.
func slowProcess(t *testing.T, c *cluster) {
	prefix, last, tries := c.prefix(), "", 0
	_, fast := c.connect(t, etcd.Config{Prefix: prefix})
	_, slow := c.connect(t, etcd.Config{Prefix: prefix, Client: c.dial(t, intercept(func(_ context.Context, _ any, send func() error) error {
		tries++
		require.Less(t, tries, 10)
		for range 10 {
			last = sequential(t, fast)
		}
		return send()
	}))})
	won := sequential(t, slow)
	require.Greater(t, won, last)
	require.Greater(t, sequential(t, fast), won)
}
