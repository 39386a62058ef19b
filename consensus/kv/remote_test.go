package kv

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/rpc"
)

// front is the replica behind one server. It reports each waiting read, and its reads can hang.
type front struct {
	consensus.Replica
	waits chan<- *front
	hung  atomic.Bool
	rpc   *rpc.Server
}

func (f *front) Read(ctx context.Context, b []byte) ([]byte, error) {
	if q, _ := readQuery(b); q.wait > 0 {
		f.waits <- f
	}
	response, err := f.Replica.Read(ctx, b)
	if f.hung.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return response, err
}

// A watch goes on at another server before its query ends by itself, and yields each event once.
func TestWatchLeavesItsServer(t *testing.T) {
	for _, fault := range []string{"shutdown", "hang"} {
		t.Run(fault, func(t *testing.T) {
			node, s := startNodes(t, "a")
			ctx, cancel := context.WithTimeout(t.Context(), longWait-time.Second)
			defer cancel()
			waits, addrs := make(chan *front, 100), map[coterie.NodeID]string{}
			for _, id := range []coterie.NodeID{"x", "y"} {
				server, err := rpc.NewServer(rpc.ServerConfig{})
				require.NoError(t, err)
				defer server.Close()
				consensus.Serve(server, &front{Replica: Watchable(node, s), waits: waits, rpc: server})
				l, err := net.Listen("tcp", "127.0.0.1:0")
				require.NoError(t, err)
				go server.Serve(l)
				addrs[id] = l.Addr().String()
			}
			cfg := consensus.ClientConfig{Addrs: addrs, TryTimeout: time.Hour}
			if fault == "hang" {
				cfg.TryTimeout = 400 * time.Millisecond
			}
			cluster, err := consensus.Dial(ctx, cfg)
			require.NoError(t, err)
			defer cluster.Close()
			near, far, keys := newClient(t, node), newClient(t, cluster), make(chan string, 10)
			go func() {
				for e, err := range far.Watch(ctx, Prefix(""), 1) {
					if err != nil {
						e.KV.Key = err.Error()
					}
					keys <- e.KV.Key
				}
			}()
			passes := func(key string) {
				_, err := near.Put(ctx, key, nil)
				require.NoError(t, err)
				require.Equal(t, key, <-keys)
			}
			<-waits
			passes("before")
			if at := <-waits; fault == "hang" {
				at.hung.Store(true)
			} else {
				require.NoError(t, at.rpc.Shutdown(ctx))
			}
			passes("after")
			passes("last")
		})
	}
}
