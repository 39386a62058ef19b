package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/txn/mvcc"
)

const (
	mib        = 1 << 20
	valueBytes = 1 << 10
	batch      = 64 // values of one write
)

// diskStore is a store with its log on disk.
type diskStore struct {
	sourceAndTarget
	put   func(first int) error // a batch
	state any                   // the data in memory, without the log
	close func() error
}

func diskNode(t *testing.T, machine coterie.StateMachine) *raft.Node {
	node := must(raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: t.TempDir(), StateMachine: machine}))
	must(node.NewSession(t.Context())) // waits for the election
	return node
}

func diskKV(t *testing.T, byNode bool) diskStore {
	store := must(kv.New(kv.Config{HistorySize: 1}))
	node := diskNode(t, store)
	client := must(kv.NewClient(kv.ClientConfig{Replica: node}))
	s := diskStore{sourceAndTarget: client, state: store, close: node.Close, put: func(first int) error {
		var ops []kv.Op
		for i := range batch {
			ops = append(ops, kv.Put{Key: fmt.Sprint(first + i), Value: make([]byte, valueBytes)})
		}
		_, err := client.Txn(t.Context(), kv.Txn{Then: ops})
		return err
	}}
	if byNode {
		s.sourceAndTarget = node
	}
	return s
}

func diskMQ(t *testing.T) diskStore {
	store := must(mq.New(mq.Config{}))
	node := diskNode(t, store)
	client := must(mq.NewClient(mq.ClientConfig{Replica: node}))
	return diskStore{sourceAndTarget: node, state: store, close: node.Close, put: func(first int) error {
		if first == 0 {
			require.NoError(t, client.Declare(t.Context(), mq.Queue{Name: "q", Topics: []string{"t"}}))
		}
		_, err := client.Commit(t.Context(), mq.Batch{Publish: []mq.Message{{Topic: "t", Body: make([]byte, batch*valueBytes)}}})
		return err
	}}
}

func diskMVCC(t *testing.T) diskStore {
	log := must(wal.Open(wal.Config{Dir: t.TempDir(), Owner: "a"}))
	store := must(mvcc.Open(mvcc.Config{Journal: log}))
	return diskStore{sourceAndTarget: store, state: store, close: func() error { return errors.Join(store.Close(), log.Close()) }, put: func(first int) error {
		return store.Update(t.Context(), func(tx *mvcc.Tx) (err error) {
			for i := range batch {
				err = errors.Join(err, tx.Put(fmt.Sprint(first+i), bytes.Repeat([]byte{1}, valueBytes)))
			}
			return err
		})
	}}
}

// liveHeap collects the garbage. The result includes the garbage that arises during that collection, which grows with
// the heap; GODEBUG=gcstoptheworld=1 prevents that. Go may also report more live bytes than all objects have, so
// the smaller number counts.
func liveHeap() int64 {
	runtime.GC()
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return int64(min(sample[0].Value.Uint64(), sample[1].Value.Uint64()))
}

// peakHeap runs one collection after another beside f. The pause lets f work if collections stop the world.
func peakHeap(f func()) (peak int64) {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	for {
		select {
		case <-done:
			return max(peak, liveHeap())
		case <-time.After(5 * time.Millisecond):
			peak = max(peak, liveHeap())
		}
	}
}

// The figures in benchmarks/README.md come from this test. A chain has a full backup, and one that overwrites each key.
func TestRestoreTakesLittleMoreMemoryThanTheStore(t *testing.T) {
	testsize.Long(t)
	cases := []struct {
		name   string
		open   func(*testing.T) diskStore
		rounds int
		maxLog int64
	}{
		{"mvcc chain", diskMVCC, 2, 0},
		{"kv client chain", func(t *testing.T) diskStore { return diskKV(t, false) }, 2, 64 * mib},
		{"kv node", func(t *testing.T) diskStore { return diskKV(t, true) }, 1, 64 * mib},
		{"mq node", diskMQ, 1, 64 * mib},
	}
	sizes := []int{20, 200}
	if strings.Contains(os.Getenv("GODEBUG"), "gcstoptheworld=1") {
		sizes = append(sizes, 600)
	}
	if !testsize.Soak() {
		cases, sizes = cases[:1], sizes[:1]
	}
	for _, c := range cases {
		for _, size := range sizes {
			t.Run(fmt.Sprintf("%s/%d MiB", c.name, size), func(t *testing.T) {
				set, old := must(backup.Open(t.TempDir())), c.open(t)
				for range c.rounds {
					for first := 0; first < size*mib/valueBytes; first += batch {
						require.NoError(t, old.put(first))
					}
					must(set.Take(t.Context(), sources{"a": old.sourceAndTarget}))
				}
				require.NoError(t, old.close())
				liveHeap() // pools take two collections
				before, fresh := liveHeap(), c.open(t)
				var err error
				peak := peakHeap(func() {
					err = errors.Join(set.Restore(t.Context(), backup.ID(c.rounds), backup.Into{"a": fresh.sourceAndTarget}), fresh.close())
				}) - before
				require.NoError(t, err)
				state := fresh.state
				fresh = diskStore{}
				liveHeap()
				rest := liveHeap() - before
				runtime.KeepAlive(state)
				t.Logf("peak %d MiB, at rest %d MiB", peak/mib, rest/mib)
				require.InDelta(t, size*mib, rest, float64(size*mib/2+4*mib), "the store has the data once")
				require.LessOrEqual(t, peak, rest+c.maxLog+64*mib)
			})
		}
	}
}

// counted is a replica that counts the bytes of its commands.
type counted struct {
	direct
	bytes *int
}

func (c counted) Propose(ctx context.Context, command []byte) ([]byte, error) {
	*c.bytes += len(command)
	return c.direct.Propose(ctx, command)
}

func TestOverwrittenValuesOfAChainDoNotReachTheLog(t *testing.T) {
	f, proposed := newDirectory(), 0
	source, _ := newKV(kv.Config{})
	for i := range 10 {
		must(source.Put(t.Context(), "k", make([]byte, 50_000)))
		f.take(t, sources{"a": source}, i == 0)
	}
	target := must(kv.NewClient(kv.ClientConfig{Replica: counted{direct{store: must(kv.New(kv.Config{}))}, &proposed}}))
	require.NoError(t, f.Restore(t.Context(), 10, backup.Into{"a": target}))
	require.InDelta(t, 50_000, proposed, 1000)
}
