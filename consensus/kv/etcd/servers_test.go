package etcd_test

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/etcd"
)

const maxWait = time.Minute

// member is one embedded server.
type member struct {
	cfg    *embed.Config
	server *embed.Etcd // nil while it is stopped
	grpc   atomic.Pointer[grpc.Server]
}

func newMember(dir string, peers, clients string) *member {
	m := &member{cfg: embed.NewConfig()}
	peer, client := []url.URL{{Scheme: "http", Host: peers}}, []url.URL{{Scheme: "http", Host: clients}}
	m.cfg.Dir, m.cfg.UnsafeNoFsync, m.cfg.EnableGRPCGateway = dir, true, false
	m.cfg.ListenPeerUrls, m.cfg.AdvertisePeerUrls, m.cfg.ListenClientUrls, m.cfg.AdvertiseClientUrls = peer, peer, client, client
	m.cfg.InitialCluster = m.cfg.InitialClusterFromName(m.cfg.Name)
	m.cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	m.cfg.ServiceRegister = m.grpc.Store
	return m
}

// stop ends the server as a crash does: without a hand-over, and without waiting for its clients.
func (m *member) stop() {
	if m.server == nil {
		return
	}
	if s := m.grpc.Swap(nil); s != nil {
		s.Stop()
	}
	m.server.Server.HardStop()
	m.server.Close()
	m.server = nil
}

var portsTried atomic.Int64

// freeAddress returns another address at each call. Its port is below the ports of outgoing connections, so it stays free while
// its server is stopped.
func freeAddress(tb testing.TB) string {
	tb.Helper()
	for range 1000 {
		address := fmt.Sprint("127.0.0.1:", 10_000+(100*int64(os.Getpid())+portsTried.Add(1))%22_000)
		if l, err := net.Listen("tcp", address); err == nil && l.Close() == nil {
			return address
		}
	}
	tb.Fatal("no port is free")
	return ""
}

// cluster is a group of servers on the loopback.
type cluster struct {
	tb       testing.TB
	members  []*member
	prefixes int
}

func startCluster(tb testing.TB, size int, tune ...func(*embed.Config)) *cluster {
	tb.Helper()
	c := &cluster{tb: tb}
	var peers []string
	for i := range size {
		m := newMember(tb.TempDir(), freeAddress(tb), freeAddress(tb))
		m.cfg.Name = fmt.Sprint("m", i)
		c.members, peers = append(c.members, m), append(peers, m.cfg.InitialClusterFromName(m.cfg.Name))
	}
	for _, m := range c.members {
		m.cfg.InitialCluster = strings.Join(peers, ",")
		for _, f := range tune {
			f(m.cfg)
		}
	}
	tb.Cleanup(c.stop)
	c.start()
	return c
}

// start starts the stopped servers, and waits until all servers are ready.
func (c *cluster) start() {
	for _, m := range c.members {
		if m.server == nil {
			var err error
			m.server, err = embed.StartEtcd(m.cfg)
			require.NoError(c.tb, err)
		}
	}
	for _, m := range c.members {
		require.Eventually(c.tb, func() bool { return m.grpc.Load() != nil }, maxWait, time.Millisecond)
	}
	c.leader()
}

func (c *cluster) stop() {
	for _, m := range c.members {
		m.stop()
	}
}

// replace starts the cluster again without data, at the same addresses and with the same cluster id.
func (c *cluster) replace() {
	c.stop()
	for _, m := range c.members {
		m.cfg.Dir = c.tb.TempDir()
	}
	c.start()
}

// leader waits until the running servers agree on one of them.
func (c *cluster) leader() (leader *member) {
	require.Eventually(c.tb, func() bool {
		leader = nil
		leaders := map[uint64]bool{}
		for _, m := range c.members {
			if m.server == nil {
				continue
			}
			if leaders[m.server.Server.Lead()] = true; m.server.Server.Leader() == m.server.Server.MemberID() {
				leader = m
			}
		}
		return leader != nil && len(leaders) == 1
	}, maxWait, time.Millisecond)
	return leader
}

func (c *cluster) dial(tb testing.TB, options ...grpc.DialOption) *clientv3.Client {
	tb.Helper()
	soon := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: 50 * time.Millisecond}, MinConnectTimeout: maxWait,
	})
	cfg := clientv3.Config{Logger: zap.NewNop(), DialOptions: append(options, soon)}
	for _, m := range c.members {
		cfg.Endpoints = append(cfg.Endpoints, m.cfg.ListenClientUrls[0].Host)
	}
	client, err := clientv3.New(cfg)
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = client.Close() }) // its error is the end of its own context
	return client
}

// prefix returns a prefix without keys.
func (c *cluster) prefix() string {
	c.prefixes++
	return fmt.Sprint(c.prefixes, "/")
}

// connect returns a Replica and its client. They have a new connection, unless cfg has one.
func (c *cluster) connect(tb testing.TB, cfg etcd.Config) (*etcd.Replica, *kv.Client) {
	tb.Helper()
	if cfg.Client == nil {
		cfg.Client = c.dial(tb)
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, maxWait/2)
	replica, err := etcd.New(cfg)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, replica.Close()) })
	client, err := kv.NewClient(kv.ClientConfig{Replica: replica})
	require.NoError(tb, err)
	return replica, client
}

func limited(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), maxWait)
	t.Cleanup(cancel)
	return ctx
}

// startEtcd starts one server for the Example.
func startEtcd() (address string, stop func()) {
	dir, err := os.MkdirTemp("", "etcd")
	if err != nil {
		log.Panic(err)
	}
	m := newMember(dir, "127.0.0.1:0", "127.0.0.1:0")
	if m.server, err = embed.StartEtcd(m.cfg); err != nil {
		log.Panic(err)
	}
	<-m.server.Server.ReadyNotify()
	return m.server.Clients[0].Addr().String(), func() {
		m.stop()
		if err := os.RemoveAll(dir); err != nil {
			log.Panic(err)
		}
	}
}

// must requires that a call has succeeded, and returns its result.
func must[T any](result T, err error) func(testing.TB) T {
	return func(tb testing.TB) T {
		tb.Helper()
		require.NoError(tb, err)
		return result
	}
}

func second[T any](_ T, err error) error { return err }
