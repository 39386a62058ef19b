package benchmarks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
)

const (
	watchedPrefix  = "config/"
	watchWriters   = 4
	unrelatedRate  = 100 // writes per second
	watchersPerRow = 1000
)

// BenchmarkEmbedWatch runs the servers of BenchmarkEmbed with 1,000 watchers of one prefix. Each watcher has its own client, and
// each node has a third of them. Four callers overwrite keys of the prefix in a loop, with values of 256 B.
//
// The rate counts until each watcher has all events. The latencies belong to writes of another key, 100 a second. The writers
// have their own process, or they would wait behind the watchers in the scheduler of Go.
func BenchmarkEmbedWatch(b *testing.B) {
	start := embedStarter(b)
	for _, impl := range []string{"coterie", "etcd"} {
		var sampled *testing.B // see clusterRow
		var rate float64
		var unrelated clusterFigures
		b.Run(fmt.Sprintf("watchers=%d/impl=%s", watchersPerRow, impl), func(b *testing.B) {
			if sampled != b {
				sampled = b
				rate, unrelated = watchSample(b, impl, start(b, impl))
			}
			b.ReportMetric(0, "ns/op") // removes the unit
			b.ReportMetric(rate, "events/s")
			b.ReportMetric(float64(unrelated.P50.Microseconds()), "p50-us")
			b.ReportMetric(float64(unrelated.P99.Microseconds()), "p99-us")
		})
	}
}

func watchSample(b *testing.B, impl string, c embedCluster) (rate float64, unrelated clusterFigures) {
	duration := clusterDuration()
	ctx, cancel := context.WithTimeout(b.Context(), duration+2*time.Minute)
	defer cancel()
	delivered := startWatchers(ctx, b, impl, c)
	written := startWriters(ctx, b, watchSettings{impl, c.leader, duration})
	began := time.Now()
	figures := written()
	require.NoError(b, c.calls["put"](watchedPrefix+"last"))
	events := delivered()
	took := time.Since(began)
	require.EqualValues(b, figures.Watched.Committed*watchersPerRow, events)
	return float64(events) / took.Seconds(), figures.Unrelated
}

// startWatchers returns when each watcher has seen the key "first". The result waits for the key "last", and counts the events between.
func startWatchers(ctx context.Context, b *testing.B, impl string, c embedCluster) (delivered func() int64) {
	var watchers errgroup.Group
	var begun sync.WaitGroup
	var events atomic.Int64
	for i := range watchersPerRow {
		client, err := watchDialers[impl](ctx, c.addresses[i%len(c.addresses)])
		require.NoError(b, err)
		b.Cleanup(func() { _ = client.Close() })
		begun.Add(1)
		begin := sync.OnceFunc(begun.Done)
		watchers.Go(func() error {
			defer begin()
			var count int64
			return client.watch(ctx, func(key string) bool {
				switch key {
				case watchedPrefix + "first":
					begin()
				case watchedPrefix + "last":
					events.Add(count)
					return false
				default:
					count++
				}
				return true
			})
		})
	}
	require.NoError(b, c.calls["put"](watchedPrefix+"first"))
	begun.Wait()
	return func() int64 {
		require.NoError(b, watchers.Wait())
		return events.Load()
	}
}

// watchClient is a client of one node.
type watchClient struct {
	io.Closer
	put   func(ctx context.Context, key string) error
	watch func(ctx context.Context, changed func(key string) (more bool)) error // of watchedPrefix, from the first revision
}

var watchDialers = map[string]func(ctx context.Context, address string) (watchClient, error){
	"coterie": watchCoterie,
	"etcd":    watchEtcd,
}

func watchCoterie(ctx context.Context, address string) (watchClient, error) {
	client, err := embed.Dial(ctx, embed.ClientConfig{Peers: map[coterie.NodeID]string{"node": address}})
	return watchClient{
		Closer: client,
		put: func(ctx context.Context, key string) error {
			_, err := client.KV().Put(ctx, key, embedValue)
			return err
		},
		watch: func(ctx context.Context, changed func(string) bool) error {
			for e, err := range client.KV().Watch(ctx, kv.Prefix(watchedPrefix), 1) {
				if err != nil || !changed(e.KV.Key) {
					return err
				}
			}
			return io.ErrUnexpectedEOF
		},
	}, err
}

func watchEtcd(_ context.Context, address string) (watchClient, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
	return watchClient{
		Closer: client,
		put: func(ctx context.Context, key string) error {
			_, err := client.Put(ctx, key, string(embedValue))
			return err
		},
		watch: func(ctx context.Context, changed func(string) bool) error {
			for response := range client.Watch(ctx, watchedPrefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
				if err := response.Err(); err != nil {
					return err
				}
				for _, e := range response.Events {
					if !changed(string(e.Kv.Key)) {
						return nil
					}
				}
			}
			return errors.Join(io.ErrUnexpectedEOF, ctx.Err())
		},
	}, err
}

// watchWriterVariable makes the test binary the process of the writers. It holds the watchSettings as JSON.
const watchWriterVariable = "BENCHMARK_WATCH_WRITERS"

type watchSettings struct {
	Impl     string
	Address  string
	Duration time.Duration
}

type watchFigures struct{ Watched, Unrelated clusterFigures }

// startWriters returns when the writes begin. The result waits for their end.
func startWriters(ctx context.Context, b *testing.B, s watchSettings) func() watchFigures {
	settings, err := json.Marshal(s)
	require.NoError(b, err)
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = []string{watchWriterVariable + "=" + string(settings)}
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(b, err)
	embedProcess(b, cmd)
	responses := json.NewDecoder(out)
	require.NoError(b, responses.Decode(new(bool)))
	return func() (figures watchFigures) {
		require.NoError(b, responses.Decode(&figures))
		return figures
	}
}

// runWriters is the main function of that process. It prints true when it is connected, and then its watchFigures.
func runWriters(settings string) error {
	var s watchSettings
	if err := json.Unmarshal([]byte(settings), &s); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.Duration+time.Minute)
	defer cancel()
	client, err := watchDialers[s.Impl](ctx, s.Address)
	if err != nil {
		return err
	}
	putWatched := func(number uint64) error { return client.put(ctx, fmt.Sprint(watchedPrefix, number%1000)) }
	putUnrelated := func(uint64) error { return client.put(ctx, "other") }
	if err := putUnrelated(0); err != nil {
		return err
	}
	responses := json.NewEncoder(os.Stdout)
	if err := responses.Encode(true); err != nil {
		return err
	}
	watched := clusterLoad{propose: putWatched, inFlight: watchWriters, duration: s.Duration}
	unrelated := clusterLoad{propose: putUnrelated, inFlight: clusterMostCallers, duration: s.Duration}
	var figures watchFigures
	var loads sync.WaitGroup
	loads.Go(func() { figures.Watched = watched.run(0) })
	loads.Go(func() { figures.Unrelated = unrelated.run(unrelatedRate) })
	loads.Wait()
	return responses.Encode(figures)
}
