package benchmarks

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	etcd "go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit"
)

// embedCluster is three processes.
type embedCluster struct {
	addresses []string // for Go clients
	leader    string   // one of the addresses
	calls     embedCalls
}

// embedCalls has the calls by the name of the work. Each call goes to the leader.
type embedCalls map[string]func(key string) error

var embedValue = bytes.Repeat([]byte("x"), 256)

// BenchmarkEmbed runs three processes of coterie serve, and then three processes of etcd. Both sync each write. The callers
// share one client, and use 1,000 keys with values of 256 B. The row put-json is a transaction of one put by HTTP and JSON, beside
// a put at etcd's JSON gateway. The row commit writes a key and a message. The processor time is that of the callers alone.
func BenchmarkEmbed(b *testing.B) {
	start := embedStarter(b)
	for _, row := range []struct {
		work    string
		callers int
	}{{"put", 1}, {"put", 64}, {"get", 64}, {"put-json", 64}, {"commit", 64}} {
		for _, impl := range []string{"coterie", "etcd"} {
			if row.work == "commit" && impl == "etcd" {
				continue
			}
			b.Run(fmt.Sprintf("work=%s/callers=%d/impl=%s", row.work, row.callers, impl), func(b *testing.B) {
				c := start(b, impl).calls
				var next atomic.Int64
				key := func() string { return fmt.Sprintf("key/%03d", next.Add(1)%1000) }
				for range 1000 {
					backupCheck(b, c["put"](key()))
				}
				work := c[row.work]
				raftMeasure(b, row.callers, "calls/s", func() error { return work(key()) })
			})
		}
	}
}

// embedStarter builds the command, and returns a function that starts a cluster of coterie or etcd.
func embedStarter(b *testing.B) func(b *testing.B, impl string) embedCluster {
	if testing.Short() {
		b.Skip("it builds the command")
	}
	binary := filepath.Join(b.TempDir(), "coterie")
	if out, err := exec.CommandContext(b.Context(), "go", "build", "-o", binary, "github.com/coterie-go/coterie/consensus/embed/cmd/coterie").CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	return func(b *testing.B, impl string) embedCluster {
		if impl == "etcd" {
			return embedEtcd(b)
		}
		return embedCoterie(b, binary)
	}
}

// embedProcess runs a server until the end of the benchmark.
func embedProcess(b *testing.B, cmd *exec.Cmd) {
	backupCheck(b, cmd.Start())
	b.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}

// embedPost returns a function that sends JSON, and reads the whole response.
func embedPost(b *testing.B, address string) func(request any) error {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	b.Cleanup(client.CloseIdleConnections)
	return func(request any) error {
		body, _ := json.Marshal(request)
		response, err := client.Post(address, "application/json", bytes.NewReader(body)) //nolint:noctx // a context would cost both sides time
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if reply, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %w", response.Status, reply, err)
		}
		return nil
	}
}

func embedCoterie(b *testing.B, binary string) embedCluster {
	peers, web := map[coterie.NodeID]string{}, map[coterie.NodeID]string{}
	var list []string
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		peers[id], web[id] = testkit.Address(b), testkit.Address(b)
		list = append(list, string(id)+"="+peers[id])
	}
	for id := range peers {
		cmd := exec.CommandContext(b.Context(), binary, "serve", "-id", string(id), "-peers", strings.Join(list, ","), "-found", "-dir", b.TempDir(), "-http", web[id])
		cmd.Env = []string{} // the variables of other benchmarks would be unknown settings
		embedProcess(b, cmd)
	}
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	client, err := embed.Dial(ctx, embed.ClientConfig{Peers: peers})
	backupCheck(b, err)
	b.Cleanup(func() { _ = client.Close() })
	backupCheck(b, client.Queues().Declare(ctx, mq.Queue{Name: "jobs", Topics: []string{"job"}}))
	leader := client.Replica().Status().Leader
	post := embedPost(b, "http://"+web[leader]+"/v1/txn")
	ctx = context.Background()
	calls := embedCalls{
		"put": func(key string) error { _, err := client.KV().Put(ctx, key, embedValue); return err },
		"get": func(key string) error { _, err := client.KV().Get(ctx, key); return err },
		"put-json": func(key string) error {
			return post(map[string]any{"then": []any{map[string]any{"put": map[string]string{"key": key, "value": string(embedValue)}}}})
		},
		"commit": func(key string) error {
			_, err := client.Commit(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: key, Value: embedValue}}},
				mq.Batch{Publish: []mq.Message{{Topic: "job", Body: embedValue}}})
			return err
		},
	}
	return embedCluster{slices.Collect(maps.Values(peers)), peers[leader], calls}
}

// embedEtcdVariable makes the test binary a member of etcd. It holds: name, directory, peer URL, client URL, cluster.
const embedEtcdVariable = "BENCHMARK_ETCD_MEMBER"

func TestMain(m *testing.M) {
	if settings := os.Getenv(clusterVariable); settings != "" {
		panic(clusterNode(settings))
	}
	if settings := os.Getenv(watchWriterVariable); settings != "" {
		if err := runWriters(settings); err != nil {
			panic(err)
		}
		return
	}
	var member [5]string
	if json.Unmarshal([]byte(os.Getenv(embedEtcdVariable)), &member) != nil {
		os.Exit(m.Run())
	}
	cfg := etcd.NewConfig()
	cfg.Name, cfg.Dir, cfg.InitialCluster, cfg.LogLevel = member[0], member[1], member[4], "error"
	cfg.ListenPeerUrls, cfg.ListenClientUrls = []url.URL{{Scheme: "http", Host: member[2]}}, []url.URL{{Scheme: "http", Host: member[3]}}
	cfg.AdvertisePeerUrls, cfg.AdvertiseClientUrls, cfg.EnableGRPCGateway = cfg.ListenPeerUrls, cfg.ListenClientUrls, true
	server, err := etcd.StartEtcd(cfg)
	if err == nil {
		err = <-server.Err()
	}
	panic(err)
}

func embedEtcd(b *testing.B) embedCluster {
	var members [3][5]string
	var list, endpoints []string
	for i := range members {
		members[i] = [5]string{fmt.Sprint("m", i), filepath.Join(b.TempDir(), "data"), testkit.Address(b), testkit.Address(b)}
		list, endpoints = append(list, members[i][0]+"=http://"+members[i][2]), append(endpoints, members[i][3])
	}
	for _, member := range members {
		member[4] = strings.Join(list, ",")
		settings, _ := json.Marshal(member)
		cmd := exec.CommandContext(b.Context(), os.Args[0])
		cmd.Env = []string{embedEtcdVariable + "=" + string(settings)}
		embedProcess(b, cmd)
	}
	connect := func(endpoints ...string) *clientv3.Client {
		client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
		backupCheck(b, err)
		b.Cleanup(func() { _ = client.Close() })
		return client
	}
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	all, leader := connect(endpoints...), ""
	for i := 0; leader == ""; i++ {
		if s, err := all.Status(ctx, endpoints[i%3]); err == nil && s.Leader == s.Header.MemberId {
			leader = endpoints[i%3]
		}
		backupCheck(b, ctx.Err())
	}
	client, post := connect(leader), embedPost(b, "http://"+leader+"/v3/kv/put")
	ctx, value := context.Background(), string(embedValue)
	calls := embedCalls{
		"put":      func(key string) error { _, err := client.Put(ctx, key, value); return err },
		"get":      func(key string) error { _, err := client.Get(ctx, key); return err },
		"put-json": func(key string) error { return post(map[string][]byte{"key": []byte(key), "value": embedValue}) },
	}
	return embedCluster{endpoints, leader, calls}
}
