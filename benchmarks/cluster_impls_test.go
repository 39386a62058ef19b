package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	hraft "github.com/hashicorp/raft"
	raftwal "github.com/hashicorp/raft-wal"
	"github.com/lni/dragonboat/v4"
	sm "github.com/lni/dragonboat/v4/statemachine"
)

// clusterReplica is one node of any library. It ends with its process.
type clusterReplica struct {
	propose  func(command []byte) error      // returns when this node has applied the command
	snapshot func(ctx context.Context) error // returns when the snapshot is durable
	status   func() (leads bool, term uint64)
	handBack func() error // asks the first node to take over as the leader
}

// A clusterImpl starts a node with one replica for each state.
type clusterImpl func(clusterSettings, []*clusterState) ([]clusterReplica, error)

// clusterImpls leave the time of snapshots to their caller, and have an election timeout of 1 s. Their start functions name the exceptions.
var clusterImpls = map[string]clusterImpl{
	"coterie":           clusterCoterie,
	"coterie-snapshots": oneGroup(clusterRaftWithSnapshots),
	"coterie-paxos":     oneGroup(clusterPaxos),
	"etcd":              oneGroup(clusterEtcd),
	"hashicorp":         oneGroup(clusterHashicorp),
	"dragonboat":        clusterDragonboat,
	"floor":             oneGroup(clusterFloor),

	"coterie-tcp":        oneGroup(tunnelImpl(tunnelTCP).replica),
	"coterie-httptunnel": oneGroup(tunnelImpl(tunnelHTTP).replica),
	"coterie-grpctunnel": oneGroup(tunnelImpl(tunnelGRPC).replica),
	"hashicorp-grpc":     oneGroup(clusterHashicorpGRPC),
}

func oneGroup(start func(clusterSettings, *clusterState) (clusterReplica, error)) clusterImpl {
	return func(s clusterSettings, states []*clusterState) ([]clusterReplica, error) {
		replica, err := start(s, states[0])
		return []clusterReplica{replica}, err
	}
}

type hashicorpPages struct{ state *clusterState }

func (p hashicorpPages) Restore(r io.ReadCloser) error { return p.state.restore(r) }

func (p hashicorpPages) Snapshot() (hraft.FSMSnapshot, error) {
	return hashicorpView(p.state.freeze()), nil
}

func (p hashicorpPages) Apply(l *hraft.Log) any {
	if l.Type == hraft.LogCommand {
		p.state.apply(l.Data)
	}
	return nil
}

func (p hashicorpPages) ApplyBatch(logs []*hraft.Log) []any {
	for _, l := range logs {
		p.Apply(l)
	}
	return make([]any, len(logs))
}

// hashicorpView leaves it to the library to close or cancel the sink.
type hashicorpView clusterView

func (v hashicorpView) Persist(sink hraft.SnapshotSink) error { return v(sink) }
func (hashicorpView) Release()                                {}

func clusterHashicorp(s clusterSettings, state *clusterState) (clusterReplica, error) {
	link, err := hraft.NewTCPTransport(s.Addresses[s.Node], nil, 3, 10*time.Second, io.Discard)
	if err != nil {
		return clusterReplica{}, err
	}
	return hashicorpReplica(s, state, link)
}

func hashicorpReplica(s clusterSettings, state *clusterState, link hraft.Transport) (clusterReplica, error) {
	var servers []hraft.Server
	for i, address := range s.Addresses {
		servers = append(servers, hraft.Server{ID: hraft.ServerID(fmt.Sprint(i)), Address: hraft.ServerAddress(address)})
	}
	store, err := raftwal.Open(s.Dir)
	if err != nil {
		return clusterReplica{}, err
	}
	cache, err := hraft.NewLogCache(hashicorpCachedEntries, store)
	if err != nil {
		return clusterReplica{}, err
	}
	snapshots, err := hraft.NewFileSnapshotStore(s.Dir, 1, io.Discard)
	if err != nil {
		return clusterReplica{}, err
	}
	cfg := hashicorpConfig(servers[s.Node].ID)
	cfg.SnapshotThreshold = math.MaxUint64
	node, err := hraft.NewRaft(cfg, hashicorpPages{state}, cache, store, snapshots, link)
	if err != nil {
		return clusterReplica{}, err
	}
	if s.Node == 0 {
		err = node.BootstrapCluster(hraft.Configuration{Servers: servers}).Error()
	}
	return clusterReplica{
		propose:  func(command []byte) error { return node.Apply(command, 0).Error() },
		snapshot: func(context.Context) error { return node.Snapshot().Error() },
		status:   func() (bool, uint64) { return node.State() == hraft.Leader, node.CurrentTerm() },
		handBack: func() error { return node.LeadershipTransferToServer(servers[0].ID, servers[0].Address).Error() },
	}, err
}

type dragonboatPages struct{ state *clusterState }

func (p dragonboatPages) Lookup(any) (any, error)       { return nil, errors.ErrUnsupported }
func (p dragonboatPages) PrepareSnapshot() (any, error) { return p.state.freeze(), nil }
func (p dragonboatPages) Close() error                  { return nil }

func (p dragonboatPages) Update(entries []sm.Entry) ([]sm.Entry, error) {
	for i := range entries {
		p.state.apply(entries[i].Cmd)
	}
	return entries, nil
}

func (p dragonboatPages) SaveSnapshot(view any, w io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	return view.(clusterView)(w)
}

func (p dragonboatPages) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	return p.state.restore(r)
}

func clusterDragonboat(s clusterSettings, states []*clusterState) (replicas []clusterReplica, err error) {
	members := map[uint64]dragonboat.Target{}
	for i, address := range s.Addresses {
		members[uint64(i+1)] = address
	}
	id := uint64(s.Node + 1)
	host, err := dragonboatHost(s.Dir, members[id], len(states))
	if err != nil {
		return nil, err
	}
	for group, state := range states {
		cfg := dragonboatConfig(id)
		cfg.ShardID += uint64(group)
		// By default no entry stays behind a snapshot, and a follower that is a little late needs the whole state.
		cfg.CompactionOverhead = hraft.DefaultConfig().TrailingLogs
		machine := func(uint64, uint64) sm.IConcurrentStateMachine { return dragonboatPages{state} }
		if err := host.StartConcurrentReplica(members, false, machine, cfg); err != nil {
			return nil, err
		}
		replicas = append(replicas, dragonboatReplica(host, cfg.ShardID, id))
	}
	return replicas, nil
}

func dragonboatReplica(host *dragonboat.NodeHost, shard, id uint64) clusterReplica {
	return clusterReplica{
		// A proposal that an election has lost waits for its whole timeout. The longest election timeout is 2 s.
		propose: dragonboatProposer(host, shard, 2*time.Second),
		snapshot: func(ctx context.Context) error {
			_, err := host.SyncRequestSnapshot(ctx, shard, dragonboat.DefaultSnapshotOption)
			return err
		},
		status: func() (bool, uint64) {
			leader, term, known, err := host.GetLeaderID(shard)
			return err == nil && known && leader == id, term
		},
		handBack: func() error { return host.RequestLeaderTransfer(shard, 1) },
	}
}
