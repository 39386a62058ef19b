package benchmarks

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	dconfig "github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	sm "github.com/lni/dragonboat/v4/statemachine"
)

func mkdir(path string) error { return os.MkdirAll(path, 0o755) }

type dragonboatNothing struct{}

func (dragonboatNothing) Update(sm.Entry) (sm.Result, error) { return sm.Result{}, nil }
func (dragonboatNothing) Lookup(any) (any, error)            { return nil, nil }
func (dragonboatNothing) SaveSnapshot(io.Writer, sm.ISnapshotFileCollection, <-chan struct{}) error {
	return nil
}
func (dragonboatNothing) RecoverFromSnapshot(io.Reader, []sm.SnapshotFile, <-chan struct{}) error {
	return nil
}
func (dragonboatNothing) Close() error { return nil }

// raftDragonboatMemory is raftDragonboat on a tmpfs.
func raftDragonboatMemory(b *testing.B) raftCluster {
	b.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "dragonboat")
	if err != nil {
		b.Skipf("skipped: no tmpfs at /dev/shm: %v", err)
	}
	b.Cleanup(func() { _ = os.RemoveAll(dir) })
	return raftDragonboat(b, dir)
}

const dragonboatShard = 1

// dragonboatExpert returns the fastest settings that we found. One group has the log store tan. Many groups share one Pebble
// store and one worker, and so their syncs. With tan or the default of 16 stores, they reach a third of that rate.
func dragonboatExpert(groups int) dconfig.ExpertConfig {
	if groups == 1 {
		return dconfig.ExpertConfig{LogDBFactory: tan.Factory}
	}
	expert := dconfig.GetDefaultExpertConfig()
	expert.LogDB.Shards = 1
	expert.Engine.ExecShards = 1
	return expert
}

// dragonboatHost starts a silent NodeHost.
func dragonboatHost(dir, address string, groups int) (*dragonboat.NodeHost, error) {
	for _, name := range []string{"raft", "raftpb", "rsm", "transport", "grpc", "dragonboat", "logdb", "tan", "config", "settings"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	return dragonboat.NewNodeHost(dconfig.NodeHostConfig{
		WALDir: dir, NodeHostDir: dir, RTTMillisecond: 50, RaftAddress: address,
		Expert: dragonboatExpert(groups),
	})
}

func dragonboatConfig(id uint64) dconfig.Config {
	return dconfig.Config{ReplicaID: id, ShardID: dragonboatShard, ElectionRTT: 20, HeartbeatRTT: 2, CheckQuorum: true, PreVote: true}
}

// dragonboatProposer avoids SyncPropose, which needs a context with a timer for each call. The other libraries have no such cost here.
func dragonboatProposer(host *dragonboat.NodeHost, shard uint64, timeout time.Duration) func(command []byte) error {
	session := host.GetNoOPSession(shard)
	return func(command []byte) error {
		request, err := host.Propose(session, command, timeout)
		if err != nil {
			return err
		}
		defer request.Release()
		if result := <-request.AppliedC(); !result.Completed() {
			return fmt.Errorf("dragonboat: the proposal ended with %+v", result)
		}
		return nil
	}
}

// raftDragonboat starts three NodeHosts on loopback TCP, its only transport.
func raftDragonboat(b *testing.B, dir string) raftCluster {
	b.Helper()
	members := map[uint64]dragonboat.Target{}
	for id := uint64(1); id <= 3; id++ {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		members[id] = l.Addr().String()
		_ = l.Close()
	}
	var hosts []*dragonboat.NodeHost
	for id := uint64(1); id <= 3; id++ {
		host, err := dragonboatHost(filepath.Join(dir, fmt.Sprint(id)), members[id], 1)
		if err != nil {
			b.Fatal(err)
		}
		err = host.StartReplica(members, false, func(uint64, uint64) sm.IStateMachine { return dragonboatNothing{} }, dragonboatConfig(id))
		if err != nil {
			b.Fatal(err)
		}
		hosts = append(hosts, host)
	}
	var leader *dragonboat.NodeHost
	for deadline := time.Now().Add(20 * time.Second); leader == nil; {
		if id, _, ok, err := hosts[0].GetLeaderID(dragonboatShard); err == nil && ok {
			leader = hosts[id-1]
		}
		if time.Now().After(deadline) {
			b.Fatal("dragonboat: no leader")
		}
		time.Sleep(10 * time.Millisecond)
	}
	return raftCluster{
		propose: dragonboatProposer(leader, dragonboatShard, 10*time.Second),
		close: func() {
			for _, h := range hosts {
				h.Close()
			}
		},
	}
}
