package benchmarks

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

const (
	memoryKeys  = 500_000
	memoryBatch = 100
	memoryPuts  = 11_000
	memoryRest  = 3 * time.Second
)

var memoryValue = strings.Repeat("x", 100)

// memoryKey has 12 bytes. The first memoryKeys numbers give each key once, in a scattered order.
func memoryKey(i int) string { return fmt.Sprintf("key/%08d", i*48_271%memoryKeys) }

// BenchmarkKVMemory loads 500,000 keys of 112 B into one node with default settings, 100 keys a transaction, in a scattered
// order. It then kills the process and starts it again. Both sides are a process of the same test binary.
//
//   - after=snapshot: kv takes a snapshot after the load. etcd has no such call, and takes one every 10,000 entries.
//   - after=puts: 11,000 single puts of 64 callers follow the load. etcd has taken a snapshot by then, and kv replays its whole log.
//
// loaded-rss-MiB is the RSS at the end of the load. The first read is linearizable; its wall time and the node's processor
// time count from the start of the process. rest-rss-MiB is the RSS 3 s after that read.
func BenchmarkKVMemory(b *testing.B) {
	if testing.Short() || runtime.GOOS != "linux" {
		b.Skip("it takes a minute, and reads /proc")
	}
	for _, after := range []string{"snapshot", "puts"} {
		for _, impl := range []string{"coterie", "etcd"} {
			b.Run(fmt.Sprintf("after=%s/impl=%s", after, impl), func(b *testing.B) {
				for b.Loop() {
					memoryRun(b, impl, after)
				}
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func memoryRun(b *testing.B, impl, after string) {
	start, dir, addresses := memoryCoterie, filepath.Join(b.TempDir(), "data"), [2]string{testkit.Address(b), testkit.Address(b)}
	if impl == "etcd" {
		start = memoryEtcd
	}
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	n := start(ctx, b, dir, addresses)
	backupCheck(b, n.read(memoryKey(0), 0))
	for i := 0; i < memoryKeys; i += memoryBatch {
		backupCheck(b, n.put(i, memoryBatch))
	}
	b.ReportMetric(n.rssMiB(b), "loaded-rss-MiB")
	if after == "snapshot" {
		backupCheck(b, n.snapshot())
		backupCheck(b, n.put(0, 1)) // it syncs the record that names the snapshot
	} else {
		var puts errgroup.Group
		puts.SetLimit(64)
		for i := range memoryPuts {
			puts.Go(func() error { return n.put(i, 1) })
		}
		backupCheck(b, puts.Wait())
	}
	n.kill(b)

	begin := time.Now()
	n = start(ctx, b, dir, addresses)
	backupCheck(b, n.read(memoryKey(memoryKeys-1), 1))
	b.ReportMetric(float64(time.Since(begin).Milliseconds()), "first-read-ms")
	b.ReportMetric(n.cpuMilliseconds(b), "first-read-cpu-ms")
	time.Sleep(memoryRest)
	b.ReportMetric(n.rssMiB(b), "rest-rss-MiB")
	n.kill(b)
}

// memoryNode is the process of a node, and a client of it.
type memoryNode struct {
	cmd      *exec.Cmd
	client   io.Closer
	put      func(first, keys int) error // one transaction
	count    func(key string) (int, error)
	snapshot func() error
}

// memoryStart starts the process, and waits until its port is open. A client would sleep between its attempts.
func memoryStart(ctx context.Context, b *testing.B, cmd *exec.Cmd, address string) {
	embedProcess(b, cmd)
	for ; ; time.Sleep(5 * time.Millisecond) {
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
			backupCheck(b, conn.Close())
			return
		}
		backupCheck(b, ctx.Err())
	}
}

func (n *memoryNode) read(key string, want int) error {
	got, err := n.count(key)
	if err == nil && got != want {
		return fmt.Errorf("found %d keys %s, and want %d", got, key, want)
	}
	return err
}

func (n *memoryNode) kill(b *testing.B) {
	backupCheck(b, n.cmd.Process.Kill())
	_, _ = n.cmd.Wait(), n.client.Close() // both can report the kill
}

// proc returns a number from a file of the process in /proc.
func (n *memoryNode) proc(b *testing.B, file string, field int) (v float64) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", n.cmd.Process.Pid, file))
	backupCheck(b, err)
	_, err = fmt.Sscan(strings.Fields(string(text))[field], &v)
	backupCheck(b, err)
	return v
}

func (n *memoryNode) rssMiB(b *testing.B) float64 {
	return n.proc(b, "statm", 1) * float64(os.Getpagesize()) / (1 << 20)
}

// cpuMilliseconds adds utime and stime, which Linux gives in hundredths of a second.
func (n *memoryNode) cpuMilliseconds(b *testing.B) float64 {
	return 10 * (n.proc(b, "stat", 13) + n.proc(b, "stat", 14))
}

func memoryEtcd(ctx context.Context, b *testing.B, dir string, addresses [2]string) *memoryNode {
	settings, err := json.Marshal([5]string{"m", dir, addresses[1], addresses[0], "m=http://" + addresses[1]})
	backupCheck(b, err)
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = []string{embedEtcdVariable + "=" + string(settings)}
	memoryStart(ctx, b, cmd, addresses[0])
	client, err := clientv3.New(clientv3.Config{Endpoints: addresses[:1], Logger: zap.NewNop()})
	backupCheck(b, err)
	return &memoryNode{
		cmd: cmd, client: client, snapshot: func() error { return nil },
		put: func(first, keys int) error {
			var ops []clientv3.Op
			for i := range keys {
				ops = append(ops, clientv3.OpPut(memoryKey(first+i), memoryValue))
			}
			_, err := client.Txn(ctx).Then(ops...).Commit()
			return err
		},
		count: func(key string) (int, error) {
			res, err := client.Get(ctx, key)
			if err != nil {
				return 0, err
			}
			return len(res.Kvs), nil
		},
	}
}

func memoryCoterie(ctx context.Context, b *testing.B, dir string, addresses [2]string) *memoryNode {
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestKVMemoryNode$")
	cmd.Env = []string{memoryDirVariable + "=" + dir, memoryAddressVariable + "=" + addresses[0]}
	in, err := cmd.StdinPipe()
	backupCheck(b, err)
	out, err := cmd.StdoutPipe()
	backupCheck(b, err)
	memoryStart(ctx, b, cmd, addresses[0])
	cluster, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: map[coterie.NodeID]string{"a": addresses[0]}})
	backupCheck(b, err)
	client, err := kv.NewClient(kv.ClientConfig{Replica: cluster})
	backupCheck(b, err)
	return &memoryNode{
		cmd: cmd, client: cluster,
		put: func(first, keys int) error {
			var txn kv.Txn
			for i := range keys {
				txn.Then = append(txn.Then, kv.Put{Key: memoryKey(first + i), Value: []byte(memoryValue)})
			}
			_, err := client.Txn(ctx, txn)
			return err
		},
		count: func(key string) (int, error) {
			res, _, err := client.Range(ctx, kv.Get{Span: kv.Key(key)})
			return len(res.KVs), err
		},
		snapshot: func() error {
			if _, err := fmt.Fprintln(in); err != nil {
				return err
			}
			_, err := fmt.Fscanf(out, "saved\n")
			return err
		},
	}
}

const (
	memoryDirVariable     = "BENCHMARK_KV_DIR"
	memoryAddressVariable = "BENCHMARK_KV_ADDRESS"
)

// TestKVMemoryNode is not a test: it is the node of BenchmarkKVMemory. It takes a snapshot for each line of its standard input.
func TestKVMemoryNode(t *testing.T) {
	dir := os.Getenv(memoryDirVariable)
	if dir == "" {
		t.Skip("the node of BenchmarkKVMemory")
	}
	store, err := kv.New(kv.Config{})
	require.NoError(t, err)
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: store,
		Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"),
	})
	require.NoError(t, err)
	server, err := rpc.NewServer(rpc.ServerConfig{})
	require.NoError(t, err)
	consensus.Serve(server, kv.Watchable(node, store))
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", os.Getenv(memoryAddressVariable))
	require.NoError(t, err)
	go func() { panic(server.Serve(listener)) }()
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		require.NoError(t, node.Snapshot(t.Context()))
		fmt.Println("saved")
	}
}
