package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/consensus/kv/config"
	"github.com/coterie-go/coterie/consensus/kv/etcd"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/membership/registry"
)

// process is a user of the recipes, with a connection of its own.
type process struct {
	store   *kv.Client
	locks   *leased.Client
	catalog *catalog.Catalog
	limit   *config.Live[int]
}

func startProcess(t *testing.T, c *cluster) (p process) {
	t.Helper()
	replica, store := c.connect(t, etcd.Config{})
	p = process{
		store:   store,
		locks:   must(leased.New(leased.Config{Replica: replica, TTL: maxWait}))(t),
		catalog: must(catalog.New(catalog.Config{Client: store, TTL: maxWait}))(t),
		limit:   must(config.Open(limited(t), config.Config[int]{Client: store, Name: "limit"}))(t),
	}
	t.Cleanup(func() {
		require.NoError(t, errors.Join(p.locks.Close(), p.catalog.Close(context.WithoutCancel(t.Context())), p.limit.Close()))
	})
	return p
}

func TestRecipes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	a, b := startProcess(t, c), startProcess(t, c)
	for _, recipe := range []struct {
		name string
		test func(*testing.T, process, process)
	}{{"mutex", mutex}, {"modes", modes}, {"election", election}, {"catalog", services}, {"config", versions}} {
		t.Run(recipe.name, func(t *testing.T) { recipe.test(t, a, b) })
	}
	t.Run("failover", func(t *testing.T) {
		ctx := limited(t)
		held := must(a.locks.Acquire(ctx, "failover", lock.Options{}))(t)
		next := waiter(t, b, "failover", lock.Options{})
		// This call follows the waiter's write, whose response would otherwise be lost with the leader.
		require.ErrorIs(t, second(b.locks.TryAcquire(ctx, "failover", lock.Options{})), lock.ErrBusy)
		c.leader().stop()
		c.leader()
		require.NoError(t, held.Err())
		require.NoError(t, held.Release(ctx))
		require.Greater(t, next().Token(), held.Token())
		must(a.catalog.Register(ctx, registry.Instance{Service: "late", Addr: "a.test:80"}))(t)
		listed(t, b, "late", 1)
		must(a.limit.Put(ctx, 99, a.limit.Current().Number))(t)
		becomes(t, b, 99)
	})
}

// waiter begins an Acquire, and returns when its key is in the queue. The result waits for the lock.
func waiter(t *testing.T, p process, name string, o lock.Options) func() *lock.Lease {
	t.Helper()
	ctx, from := limited(t), must(p.store.Status(limited(t)))(t).Revision+1
	var lease *lock.Lease
	var group errgroup.Group
	group.Go(func() (err error) {
		lease, err = p.locks.Acquire(ctx, name, o)
		return err
	})
	for _, err := range p.store.Watch(ctx, kv.Prefix("lock/"+name+"/"), from) {
		require.NoError(t, err)
		break
	}
	return func() *lock.Lease {
		require.NoError(t, group.Wait())
		return lease
	}
}

func mutex(t *testing.T, a, b process) {
	var holders atomic.Int32
	var last atomic.Uint64
	group, ctx := errgroup.WithContext(limited(t))
	for _, p := range []process{a, a, b, b} {
		group.Go(func() (err error) {
			for i := 0; i < 5 && err == nil; i++ {
				err = p.locks.Do(ctx, "mutex", func(ctx context.Context, token uint64) error {
					defer holders.Add(-1)
					if n, before := holders.Add(1), last.Swap(token); n > 1 || before >= token {
						return fmt.Errorf("%d holders, and token %d after %d", n, token, before)
					}
					return second(p.store.Put(ctx, "work", nil))
				})
			}
			return err
		})
	}
	require.NoError(t, group.Wait())
}

func modes(t *testing.T, a, b process) {
	ctx := limited(t)
	for name, c := range map[string]struct{ holders, third lock.Options }{
		"readers":   {lock.Options{Mode: lock.Shared}, lock.Options{}},
		"semaphore": {lock.Options{Limit: 2}, lock.Options{Limit: 2}},
	} {
		first, other := must(a.locks.TryAcquire(ctx, name, c.holders))(t), must(b.locks.TryAcquire(ctx, name, c.holders))(t)
		require.ErrorIs(t, second(b.locks.TryAcquire(ctx, name, c.third)), lock.ErrBusy)
		require.ErrorContains(t, second(b.locks.Acquire(ctx, name, lock.Options{Limit: 3})), "another Options.Limit")
		third := waiter(t, b, name, c.third)
		require.NoError(t, first.Release(ctx))
		if name == "readers" {
			require.NoError(t, other.Release(ctx))
		}
		require.NoError(t, third().Release(ctx))
	}
}

func election(t *testing.T, a, b process) {
	ctx := limited(t)
	leadership := must(a.locks.Campaign(ctx, "election", []byte("a")))(t)
	for leader, err := range b.locks.Observe(ctx, "election") {
		require.NoError(t, err)
		switch string(leader.Value) {
		case "a":
			require.Equal(t, leadership.Token(), leader.Token)
			require.NoError(t, leadership.Resign(ctx))
		case "":
			must(b.locks.Campaign(ctx, "election", []byte("b")))(t)
		case "b":
			require.Greater(t, leader.Token, leadership.Token())
			return
		}
	}
}

// listed waits until a service has so many instances.
func listed(t *testing.T, p process, service string, count int) {
	t.Helper()
	for list, err := range p.catalog.Watch(limited(t), registry.Query{Service: service}) {
		if err == nil && len(list.Instances) == count {
			return
		}
	}
	require.FailNow(t, "the watch has ended", "%s never had %d instances", service, count)
}

func services(t *testing.T, a, b process) {
	ctx := limited(t)
	first := must(a.catalog.Register(ctx, registry.Instance{Service: "shop/orders", ID: "1", Addr: "a.test:80"}))(t)
	must(a.catalog.Register(ctx, registry.Instance{Service: "shop/orders", ID: "2", Addr: "b.test:80"}))(t)
	require.NoError(t, a.catalog.Alias(ctx, "orders", "shop/orders"))
	require.Len(t, must(b.catalog.Find(ctx, registry.Query{Service: "orders"}))(t), 2)

	require.NoError(t, first.Close(ctx))
	listed(t, b, "orders", 1)
	require.NoError(t, catalog.Remove(ctx, b.catalog, "orders", "2"))
	listed(t, b, "orders", 0)

	one, other := must(a.catalog.Worker(ctx))(t), must(b.catalog.Worker(ctx))(t)
	require.NotEqual(t, one.Number(), other.Number())
	require.NotEqual(t, must(one.IDs().Next())(t), must(other.IDs().Next())(t))
	require.NoError(t, errors.Join(one.Close(ctx), other.Close(ctx)))
}

// becomes waits until a process has a value.
func becomes(t *testing.T, p process, value int) {
	t.Helper()
	ctx := limited(t)
	for version := range p.limit.Watch(ctx) {
		if version.Value == value {
			break
		}
	}
	require.NoError(t, ctx.Err())
}

func versions(t *testing.T, a, b process) {
	ctx := limited(t)
	first := must(a.limit.Put(ctx, 10, 0))(t)
	becomes(t, b, 10)
	require.ErrorIs(t, second(b.limit.Put(ctx, 20, 0)), config.ErrConflict)
	newest := must(b.limit.Put(ctx, 20, first))(t)
	becomes(t, a, 20)
	must(a.limit.Rollback(ctx, first, newest))(t)
	becomes(t, b, 10)
	require.Len(t, must(b.limit.History(ctx))(t), 3)
}
