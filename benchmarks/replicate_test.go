package benchmarks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/groupload"
	"github.com/coterie-go/coterie/internal/testkit/workload/hostload"
)

// replicateModes are the ways to keep copies. One operation in so many is a write, the others read. A mode without a
// start is measured on raft alone.
var replicateModes = []struct {
	name   string
	writes int
	start  func(b *testing.B, dir string) groupload.Group
}{
	{"sync", 1, groupload.PrimaryBackup},
	{"chain", 1, groupload.Chain},
	{"craq", 20, groupload.Chain},
	{"leaderless", 1, groupload.Leaderless},
}

const (
	replicateClients = 64
	replicateKeys    = 1024
)

// BenchmarkReplicate measures operations of 64 clients in a closed loop upon three nodes in one process, over the
// in-memory network, each of which syncs a journal on the same disk: keys of 8 bytes, drawn evenly from 1024, and
// values of 16. The modes sync, chain and leaderless only write. The mode craq reads at all three nodes, and one
// operation in 20 is a write; the reads of its impl=raft are linearizable reads at the leader. impl=raft is this
// library's consensus/raft with the same work. The percentiles are those of reads in the mode craq, and of writes in
// the others.
func BenchmarkReplicate(b *testing.B) {
	for _, mode := range replicateModes {
		for _, impl := range []struct {
			name  string
			start func(b *testing.B, dir string) groupload.Group
		}{{"coterie", mode.start}, {"raft", replicateRaft}} {
			if impl.start == nil {
				continue
			}
			b.Run(fmt.Sprintf("mode=%s/impl=%s", mode.name, impl.name), func(b *testing.B) {
				if testing.Short() {
					b.Skip("takes longer than 2 s")
				}
				g := impl.start(b, b.TempDir())
				defer g.Close()
				replicateLoop(b, g, mode.writes)
			})
		}
	}
}

// replicateLoop has each client do one operation after the other, b.N in all.
func replicateLoop(b *testing.B, g groupload.Group, writes int) {
	value := bytes.Repeat([]byte("x"), 16)
	for i := range replicateKeys / 8 { // until everything is warm
		if err := g.Write(i%replicateClients, groupload.GroupKey(uint64(i)), value); err != nil {
			b.Fatal(err)
		}
	}
	var next atomic.Int64
	samples := make([][]time.Duration, replicateClients)
	var wg sync.WaitGroup
	cpu := raftCPU()
	b.ReportAllocs()
	b.ResetTimer()
	for client := range replicateClients {
		wg.Go(func() {
			mine := make([]time.Duration, 0, b.N/replicateClients+16)
			defer func() { samples[client] = mine }()
			for i := next.Add(1); i <= int64(b.N); i = next.Add(1) {
				key := groupload.GroupKey(uint64(i) * 0x9e3779b97f4a7c15 >> 54) // the upper bits are spread evenly
				begin := time.Now()
				reads := writes > 1 && i%int64(writes) != 0
				var err error
				if reads {
					err = g.Read(client, key)
				} else {
					err = g.Write(client, key, value)
				}
				if err != nil {
					b.Error(err)
					return
				}
				if reads == (writes > 1) {
					mine = append(mine, time.Since(begin))
				}
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	all := slices.Sorted(slices.Values(slices.Concat(samples...)))
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
	b.ReportMetric(float64((raftCPU()-cpu).Nanoseconds())/1000/float64(b.N), "cpu-us/op")
	if len(all) > 0 {
		b.ReportMetric(float64(all[len(all)/2].Nanoseconds())/1000, "p50-us")
		b.ReportMetric(float64(all[len(all)*99/100].Nanoseconds())/1000, "p99-us")
	}
}

// replicateRaft writes and reads at the leader, which serves a linearizable read by one round of heartbeats.
func replicateRaft(b *testing.B, dir string) groupload.Group {
	b.Helper()
	network := hostload.GroupNetwork()
	r := &raftNodes{}
	for _, id := range workload.GroupIDs {
		n, err := raft.Start(raft.Config{
			ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, StateMachine: groupload.GroupMap{},
			Transport: network.Join(id), Journal: groupload.GroupJournal(b, dir, id), Snapshots: &raftFiles{},
		})
		if err != nil {
			b.Fatal(err)
		}
		r.nodes = append(r.nodes, n)
	}
	r.leader.Store(r.nodes[0])
	ctx := context.Background()
	atLeader := func(f func(*raft.Node) error) error {
		for {
			err := f(r.leader.Load())
			if !errors.Is(err, coterie.ErrNotLeader) {
				return err
			}
			r.leader.Store(r.find())
		}
	}
	return groupload.Group{
		Write: func(_ int, key, value []byte) error {
			return atLeader(func(n *raft.Node) error {
				_, err := n.Propose(ctx, groupload.GroupCommand(key, value))
				return err
			})
		},
		Read: func(_ int, key []byte) error {
			return atLeader(func(n *raft.Node) error {
				_, err := n.Read(ctx, key)
				return err
			})
		},
		Close: func() {
			for _, n := range r.nodes {
				if err := n.Close(); err != nil {
					b.Error(err)
				}
			}
		},
	}
}
