package embed

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

func TestErrorsAfterTheWrongDialNameTheRightOne(t *testing.T) {
	t.Parallel()
	for name, guard := range map[string]*access.Guard{"open": nil, "guarded": newGuard()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, ca, peers := soon(t), must(transport.NewThrowawayCA()), map[id]string{"a": testkit.Address(t)}
			node := must(Start(Config{
				ID: "a", Dir: t.TempDir(), Peers: peers, Found: true, Guard: guard, TLS: must(ca.Identity("a")), ElectionTimeout: 100 * time.Millisecond,
			}))
			defer func() { require.NoError(t, node.Shutdown(ctx)) }()
			cluster := must(consensus.Dial(ctx, consensus.ClientConfig{
				Addrs: peers, ID: "app", Identity: must(ca.Identity("app")), Token: func(context.Context) (string, error) { return "shop", nil },
			}))
			defer cluster.Close()
			keys, queues := must(kv.NewClient(kv.ClientConfig{Replica: cluster})), must(mq.NewClient(mq.ClientConfig{Replica: cluster}))
			defer queues.Close(ctx)
			locks := must(leased.New(leased.Config{Replica: cluster}))
			defer locks.Close()
			conditional := kv.Txn{If: []kv.Compare{{Key: "shop/a", Field: kv.FieldCreate, Is: kv.Equal}}}
			for name, call := range map[string]func() (any, error){
				"lock":    func() (any, error) { return nil, locks.Do(ctx, "report", nil) },
				"put":     func() (any, error) { return keys.Put(ctx, "shop/a", nil) },
				"txn":     func() (any, error) { return keys.Txn(ctx, conditional) },
				"get":     func() (any, error) { return keys.Get(ctx, "shop/a") },
				"lease":   func() (any, error) { return keys.Lease(ctx, 1) },
				"renew":   func() (any, error) { return nil, keys.Renew(ctx, 1) },
				"declare": func() (any, error) { return nil, queues.Declare(ctx, orders) },
				"list":    func() (any, error) { return queues.List(ctx) },
			} {
				_, err := call()
				if guard != nil && name == "txn" { // its header passes for a valid one
					assert.ErrorIs(t, err, rpc.ErrForbidden)
					continue
				}
				assert.ErrorContains(t, err, "embed.Dial", name)
			}
		})
	}
}
