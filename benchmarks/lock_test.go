package benchmarks

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncgo "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/lockload"
	"github.com/coterie-go/coterie/lock/leased"
)

// lockImpls are the lock services; each gives so many callers a function that acquires and releases one and the same
// lock.
var lockImpls = []struct {
	name  string
	start func(b *testing.B, callers int) []func() error
}{
	{"coterie", lockCoterie},
	{"etcd", lockEtcd},
	{"redsync", func(b *testing.B, callers int) []func() error {
		return lockRedsync(b, lockStartRedis(b, "--appendonly", "yes", "--appendfsync", "always"), callers)
	}},
	{"redsync-default", func(b *testing.B, callers int) []func() error {
		address := os.Getenv("REDIS_ADDR")
		if address == "" {
			address = lockStartRedis(b)
		}
		return lockRedsync(b, address, callers)
	}},
}

// BenchmarkLock measures acquisitions with releases of one lock: by a caller alone, and by 16 that contend for it.
// coterie is three nodes in one process, each of which syncs its disk, and beside the row stands the rate at which the
// same cluster commits the puts of one client; etcd is one embedded node that syncs; redsync is one Redis that syncs.
// redsync-default is one Redis that does not sync, or the Redis at REDIS_ADDR.
// The rows with client=tcp split the time of Acquire: see lockSplit.
func BenchmarkLock(b *testing.B) {
	for _, callers := range []int{1, 16} {
		for _, impl := range lockImpls {
			b.Run(fmt.Sprintf("callers=%d/impl=%s", callers, impl.name), func(b *testing.B) {
				if testing.Short() {
					b.Skip("takes longer than 2 s")
				}
				calls := make(chan func() error, callers)
				for _, f := range impl.start(b, callers) {
					if err := f(); err != nil {
						b.Fatal(err)
					}
					calls <- f
				}
				raftMeasure(b, callers, "calls/s", func() error {
					f := <-calls // each caller has one at a time: nobody waits
					defer func() { calls <- f }()
					return f()
				})
			})
		}
		b.Run(fmt.Sprintf("callers=%d/client=tcp/impl=coterie", callers), func(b *testing.B) {
			if testing.Short() {
				b.Skip("takes longer than 2 s")
			}
			lockSplit(b, callers)
		})
	}
}

// lockCluster starts three nodes with disks, and returns the leader and its store.
func lockCluster(b *testing.B) (*raft.Node, *kv.Store) {
	machines := map[coterie.NodeID]*kv.Store{}
	cluster := raftCoterie(b, b.TempDir(), func(c *raft.Config) {
		store, err := kv.New(kv.Config{})
		if err != nil {
			b.Fatal(err)
		}
		machines[c.ID], c.StateMachine = store, store
	})
	b.Cleanup(cluster.close)
	leader := cluster.find()
	return leader, machines[leader.Status().ID]
}

func lockCoterie(b *testing.B, callers int) (calls []func() error) {
	replica := kv.Watchable(lockCluster(b))
	ctx := context.Background()
	client, err := leased.New(leased.Config{Replica: replica})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := client.Close(); err != nil {
			b.Error(err)
		}
	})
	plain, err := kv.NewClient(kv.ClientConfig{Replica: replica})
	if err != nil {
		b.Fatal(err)
	}
	const puts = 500
	begin := time.Now()
	for range puts {
		if _, err := plain.Put(ctx, "key", []byte("value")); err != nil {
			b.Fatal(err)
		}
	}
	took := time.Since(begin)
	b.Cleanup(func() { b.ReportMetric(puts/took.Seconds(), "commits/s") })
	for range callers {
		calls = append(calls, func() error { return lockload.Lock(ctx, client) })
	}
	return calls
}

func lockEtcd(b *testing.B, callers int) (calls []func() error) {
	cfg := embed.NewConfig()
	cfg.Dir = b.TempDir()
	cfg.LogLevel = "panic" // closing it is noisy
	local := url.URL{Scheme: "http", Host: "127.0.0.1:0"}
	cfg.ListenClientUrls, cfg.ListenPeerUrls = []url.URL{local}, []url.URL{local}
	server, err := embed.StartEtcd(cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(server.Close)
	<-server.Server.ReadyNotify()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{server.Clients[0].Addr().String()}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = client.Close() })
	ctx := context.Background()
	for range callers { // callers of one session would share the lock
		session, err := concurrency.NewSession(client)
		if err != nil {
			b.Fatal(err)
		}
		mutex := concurrency.NewMutex(session, "/name")
		calls = append(calls, func() error {
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			return mutex.Unlock(ctx)
		})
	}
	return calls
}

// lockStartRedis returns the address of a new Redis, which may not listen yet.
func lockStartRedis(b *testing.B, settings ...string) (address string) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		b.Skip("redis-server is not installed")
	}
	address = testkit.Address(b)
	host, port, err := net.SplitHostPort(address)
	workload.Check(b, err)
	embedProcess(b, exec.Command("redis-server", append([]string{"--bind", host, "--port", port, "--dir", b.TempDir()}, settings...)...))
	return address
}

func lockRedsync(b *testing.B, addr string, callers int) (calls []func() error) {
	require.Eventually(b, func() bool {
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		return err == nil && conn.Close() == nil
	}, 10*time.Second, 5*time.Millisecond, "no Redis listens at %s", addr)
	client := redis.NewClient(&redis.Options{Addr: addr})
	b.Cleanup(func() { _ = client.Close() })
	rs := redsync.New(redsyncgo.NewPool(client))
	for range callers {
		mutex := rs.NewMutex("coterie-benchmark", redsync.WithTries(1<<30), redsync.WithRetryDelay(time.Millisecond))
		calls = append(calls, func() error {
			if err := mutex.Lock(); err != nil {
				return err
			}
			_, err := mutex.Unlock()
			return err
		})
	}
	return calls
}
