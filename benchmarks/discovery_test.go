package benchmarks

import (
	"context"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/consensus/kv/config"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/registryload"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/rpc"
)

func discoveryCheck(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// discoveryStore starts a store and returns a client over loopback TCP. The nodes reach each other in memory.
func discoveryStore(b *testing.B, nodes int, disk bool) *kv.Client {
	network := transport.NewNetwork(transport.NetworkConfig{Direct: true})
	voters, addrs := map[coterie.NodeID]string{}, map[coterie.NodeID]string{}
	for i := range nodes {
		voters[coterie.NodeID(fmt.Sprint(i))] = ""
	}
	for id := range voters {
		store, err := kv.New(kv.Config{})
		discoveryCheck(b, err)
		cfg := raft.Config{ID: id, Voters: voters, StateMachine: store, Transport: network.Join(id)}
		if disk {
			cfg.Dir = b.TempDir()
		} else {
			cfg.Journal, cfg.Snapshots = &host.MemoryJournal{}, &host.MemorySnapshots{}
		}
		node, err := raft.Start(cfg)
		discoveryCheck(b, err)
		server, err := rpc.NewServer(rpc.ServerConfig{ID: id})
		discoveryCheck(b, err)
		b.Cleanup(func() { _, _, _ = server.Close(), node.Close(), cfg.Transport.Close() })
		consensus.Serve(server, kv.Watchable(node, store))
		listener := workload.Listen(b)
		go server.Serve(listener)
		addrs[id] = listener.Addr().String()
	}
	cluster, err := consensus.Dial(b.Context(), consensus.ClientConfig{Addrs: addrs})
	discoveryCheck(b, err)
	b.Cleanup(func() { cluster.Close() })
	client, err := kv.NewClient(kv.ClientConfig{Replica: cluster})
	discoveryCheck(b, err)
	_, err = client.Status(b.Context())
	discoveryCheck(b, err)
	return client
}

func discoveryCatalog(b *testing.B, client *kv.Client) *catalog.Catalog {
	c, err := catalog.New(catalog.Config{Client: client, TTL: time.Minute, Options: registry.Options{Drain: -1}})
	discoveryCheck(b, err)
	b.Cleanup(func() { c.Close(context.Background()) })
	return c
}

// discoveryRegister registers an instance and waits for the event at a watcher. The function leave undoes that.
type discoveryRegister func() (leave func())

// BenchmarkDiscoveryRegister measures from Register to the event at a watcher, with a synced disk. All nodes share that disk.
// Read p50-us, because ns/op includes the goodbye.
func BenchmarkDiscoveryRegister(b *testing.B) {
	measure := func(b *testing.B, register discoveryRegister) {
		register()()
		var samples []time.Duration
		for b.Loop() {
			began := time.Now()
			leave := register()
			samples = append(samples, time.Since(began))
			leave()
		}
		slices.Sort(samples)
		b.ReportMetric(float64(samples[len(samples)/2].Microseconds()), "p50-us")
		b.ReportMetric(float64(samples[len(samples)*99/100].Microseconds()), "p99-us")
	}
	b.Run("nodes=3/impl=coterie", func(b *testing.B) { measure(b, discoveryCoterie(b, 3)) })
	b.Run("nodes=1/impl=coterie", func(b *testing.B) { measure(b, discoveryCoterie(b, 1)) })
	b.Run("nodes=1/impl=etcd", func(b *testing.B) { measure(b, discoveryEtcd(b)) })
}

func discoveryCoterie(b *testing.B, nodes int) discoveryRegister {
	client := discoveryStore(b, nodes, true)
	writer, reader := discoveryCatalog(b, client), discoveryCatalog(b, client)
	next, stop := iter.Pull2(reader.Watch(b.Context(), registry.Query{Service: "orders"}))
	b.Cleanup(stop)
	await := func(instances int) {
		for {
			list, err, _ := next()
			if discoveryCheck(b, err); len(list.Instances) == instances {
				return
			}
		}
	}
	await(0)
	return func() func() {
		mine, err := writer.Register(b.Context(), registry.Instance{Service: "orders", Addr: "a.test:80"})
		discoveryCheck(b, err)
		await(1)
		return func() {
			discoveryCheck(b, mine.Close(b.Context()))
			await(0)
		}
	}
}

func discoveryEtcd(b *testing.B) discoveryRegister {
	ctx, cfg, local := b.Context(), embed.NewConfig(), []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.Dir, cfg.LogLevel, cfg.ListenClientUrls, cfg.ListenPeerUrls = b.TempDir(), "panic", local, local
	cfg.EnableGRPCGateway = false
	server, err := embed.StartEtcd(cfg)
	discoveryCheck(b, err)
	b.Cleanup(server.Close)
	<-server.Server.ReadyNotify()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{server.Clients[0].Addr().String()}})
	discoveryCheck(b, err)
	b.Cleanup(func() { client.Close() })
	lease, err := client.Grant(ctx, 3600)
	discoveryCheck(b, err)
	manager, err := endpoints.NewManager(client, "orders")
	discoveryCheck(b, err)
	events, err := manager.NewWatchChannel(ctx)
	discoveryCheck(b, err)
	return func() func() {
		discoveryCheck(b, manager.AddEndpoint(ctx, "orders/a", endpoints.Endpoint{Addr: "a.test:80"}, clientv3.WithLease(lease.ID)))
		<-events
		return func() {
			discoveryCheck(b, manager.DeleteEndpoint(ctx, "orders/a"))
			<-events
		}
	}
}

// BenchmarkDiscoveryFind finds 10 of 1,000 instances by two attributes with ten values each.
func BenchmarkDiscoveryFind(b *testing.B) {
	all := registryload.Instances(1000)
	b.Run("instances=1000/impl=coterie", func(b *testing.B) {
		ctx, client := b.Context(), discoveryStore(b, 1, false)
		writer, reader := discoveryCatalog(b, client), discoveryCatalog(b, client)
		for _, in := range all {
			_, err := writer.Register(ctx, in)
			discoveryCheck(b, err)
		}
		registryload.Find(b, len(all), reader.Find)
	})
	b.Run("instances=1000/impl=scan", func(b *testing.B) {
		registryload.Find(b, len(all), func(context.Context, registry.Query) (found []registry.Instance, _ error) {
			for i := range all {
				if in := &all[i]; in.Attributes["zone"] == "zone-3" && in.Attributes["tier"] == "tier-7" {
					found = append(found, *in)
				}
			}
			return found, nil
		})
	})
}

var discoverySum int

// BenchmarkDiscoveryConfigGet reads a live setting.
func BenchmarkDiscoveryConfigGet(b *testing.B) {
	live, err := config.Open(b.Context(), config.Config[int]{Client: discoveryStore(b, 1, false), Name: "limit", Default: 1})
	discoveryCheck(b, err)
	defer live.Close()
	pointer := new(atomic.Pointer[int])
	pointer.Store(new(1))
	b.Run("impl=coterie", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			discoverySum += *live.Get()
		}
	})
	b.Run("impl=atomic", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			discoverySum += *pointer.Load()
		}
	})
}
