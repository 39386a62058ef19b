package leased

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// In the model, a caller holds the lock if no caller ahead of it conflicts with it.
func TestLockAgreesWithAQueue(t *testing.T) {
	type caller struct {
		shared bool
		holds  atomic.Bool
		leave  context.CancelFunc
	}
	testsize.Checks(t, 8, 2000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			store, err := kv.New(kv.Config{})
			require.NoError(t, err)
			link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
			defer link.Close()
			node, err := raft.Start(raft.Config{
				ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: store, Transport: link,
				Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
			})
			require.NoError(t, err)
			defer node.Close()
			client, err := New(Config{Replica: kv.Watchable(node, store)})
			require.NoError(t, err)
			defer client.Close()
			var callers sync.WaitGroup
			defer callers.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var queue []*caller
			limit := rapid.SampledFrom([]int{0, 0, 2, 3}).Draw(t, "limit")
			t.Repeat(map[string]func(*rapid.T){
				"acquire": func(t *rapid.T) {
					ctx, leave := context.WithCancel(ctx)
					c, o := &caller{leave: leave}, lock.Options{Limit: limit}
					if limit == 0 && rapid.Bool().Draw(t, "shared") {
						c.shared, o.Mode = true, lock.Shared
					}
					queue = append(queue, c)
					callers.Go(func() {
						if lease, err := client.Acquire(ctx, "x", o); err == nil {
							c.holds.Store(true)
							<-ctx.Done()
							lease.Release(ctx)
						}
					})
				},
				"release or give up": func(t *rapid.T) {
					if i := rapid.IntRange(0, len(queue)).Draw(t, "caller"); i < len(queue) {
						queue[i].leave()
						queue = slices.Delete(queue, i, i+1)
					}
				},
				"": func(t *rapid.T) {
					time.Sleep(time.Second)
					onlyReaders := true
					for i, c := range queue {
						onlyReaders = onlyReaders && c.shared
						require.Equal(t, i < max(limit, 1) || onlyReaders, c.holds.Load(), "caller %d", i)
					}
				},
			})
		})
	})
}
