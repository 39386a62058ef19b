// Package hashicorp_test runs one FSM on both libraries. It is a module of its own, because raft-boltdb does not build beside
// the memberlist of the other benchmarks.
package hashicorp_test

import (
	"context"
	"encoding/binary"
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	raftwal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// BenchmarkFSM writes to 10,000 keys of one FSM, on three nodes with TCP and fsync.
//   - hashicorp has its defaults, and raft-boltdb.
//   - hashicorp-tuned adds a LogCache, BatchApplyCh, batches of 1,024, and NoFreelistSync.
//   - hashicorp-wal is hashicorp-tuned on raft-wal.
func BenchmarkFSM(b *testing.B) {
	for _, size := range []int{128, 1024} {
		for _, impl := range []struct {
			name  string
			start func(*testing.B) (apply func([]byte) error)
		}{
			{"coterie", startAdapter},
			{"hashicorp", peer{}.start},
			{"hashicorp-tuned", peer{tuned: true}.start},
			{"hashicorp-wal", peer{tuned: true, wal: true}.start},
		} {
			b.Run(fmt.Sprintf("size=%d/proposers=64/impl=%s", size, impl.name), func(b *testing.B) {
				apply := impl.start(b)
				workload.Check(b, apply(make([]byte, size)))
				workload.Run(b, 64, func(_, n int) error {
					command := make([]byte, size)
					binary.BigEndian.PutUint64(command, uint64(n%10_000))
					return apply(command)
				})
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commits/s")
			})
		}
	}
}

// table is an FSM and its snapshot. A command is a key of 8 bytes, and a value.
type table map[string]string

func (t table) Apply(l *hraft.Log) any {
	t[string(l.Data[:8])] = string(l.Data[8:])
	return len(t)
}

func (t table) Snapshot() (hraft.FSMSnapshot, error)  { return maps.Clone(t), nil }
func (t table) Persist(sink hraft.SnapshotSink) error { return gob.NewEncoder(sink).Encode(t) }
func (t table) Release()                              {}

func (t table) Restore(r io.ReadCloser) error {
	clear(t)
	return gob.NewDecoder(r).Decode(&t)
}

func startAdapter(b *testing.B) (apply func([]byte) error) {
	voters := map[coterie.NodeID]string{"a": testkit.Address(b), "b": testkit.Address(b), "c": testkit.Address(b)}
	nodes := map[coterie.NodeID]*hashicorp.Node{}
	for id := range voters {
		n, err := hashicorp.Start(raft.Config{ID: id, Voters: voters, Dir: b.TempDir()}, table{})
		workload.Check(b, err)
		workload.Cleanup(b, n.Close)
		nodes[id] = n
	}
	id, err := nodes["a"].WaitLeader(b.Context())
	workload.Check(b, err)
	leader := nodes[id]
	return func(command []byte) error {
		_, _, err := leader.Apply(context.Background(), command)
		return err
	}
}

type peer struct{ tuned, wal bool }

type store interface {
	hraft.LogStore
	hraft.StableStore
	io.Closer
}

func (p peer) open(dir string) (store, error) {
	if p.wal {
		return raftwal.Open(dir)
	}
	return raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, "raft.db"), BoltOptions: &bbolt.Options{NoFreelistSync: p.tuned}})
}

func (p peer) startNode(b *testing.B, id hraft.ServerID) (*hraft.Raft, hraft.Server) {
	dir := b.TempDir()
	stable, err := p.open(dir)
	workload.Check(b, err)
	workload.Cleanup(b, stable.Close)
	cfg := hraft.DefaultConfig()
	cfg.LocalID = id
	cfg.LogOutput = io.Discard
	var log hraft.LogStore = stable
	if p.tuned {
		cfg.BatchApplyCh = true
		cfg.MaxAppendEntries = 1024
		log, err = hraft.NewLogCache(1024, log)
		workload.Check(b, err)
	}
	snapshots, err := hraft.NewFileSnapshotStore(dir, 2, io.Discard)
	workload.Check(b, err)
	link, err := hraft.NewTCPTransport("127.0.0.1:0", nil, 3, 10*time.Second, io.Discard)
	workload.Check(b, err)
	n, err := hraft.NewRaft(cfg, table{}, log, stable, snapshots, link)
	workload.Check(b, err)
	workload.Cleanup(b, func() error { return n.Shutdown().Error() })
	return n, hraft.Server{ID: id, Address: link.LocalAddr()}
}

func (p peer) start(b *testing.B) (apply func([]byte) error) {
	leader, first := p.startNode(b, "a")
	_, second := p.startNode(b, "b")
	_, third := p.startNode(b, "c")
	workload.Check(b, leader.BootstrapCluster(hraft.Configuration{Servers: []hraft.Server{first, second, third}}).Error())
	<-leader.LeaderCh() // only this node knows the members, so no other node campaigns
	return func(command []byte) error { return leader.Apply(command, 0).Error() }
}
