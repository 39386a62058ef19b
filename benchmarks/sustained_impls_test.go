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

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
)

// sustainedReplica is one node of any library. It ends with its process.
type sustainedReplica struct {
	propose  func(command []byte) error      // returns when this node has applied the command
	snapshot func(ctx context.Context) error // returns when the snapshot is durable
	status   func() (leads bool, term uint64)
	handBack func() error // asks the first node to take over as the leader
}

// sustainedImpls start a node. Each library has an election timeout of 1 s, and leaves the time of snapshots to its caller.
var sustainedImpls = map[string]func(sustainedSettings, *sustainedState) (sustainedReplica, error){
	"coterie":    sustainedCoterie,
	"hashicorp":  sustainedHashicorp,
	"dragonboat": sustainedDragonboat,
}

type coteriePages struct{ state *sustainedState }

func (p coteriePages) Query([]byte) ([]byte, error)             { return nil, errors.ErrUnsupported }
func (p coteriePages) Snapshot() (func(io.Writer) error, error) { return p.state.freeze(), nil }
func (p coteriePages) Restore(r io.Reader) error                { return p.state.restore(r) }

func (p coteriePages) Apply(e coterie.Entry) []byte {
	p.state.apply(e.Command)
	return nil
}

func sustainedCoterie(s sustainedSettings, state *sustainedState) (sustainedReplica, error) {
	ids := []coterie.NodeID{"a", "b", "c"}
	voters := map[coterie.NodeID]string{}
	for i, id := range ids {
		voters[id] = s.Addresses[i]
	}
	node, err := raft.Start(raft.Config{
		ID: ids[s.Node], Voters: voters, Dir: s.Dir, StateMachine: coteriePages{state},
		// A negative value would also lift the bound on the log in memory, which users have by default.
		Driver: consensus.Config{SnapshotBytes: 1 << 40},
	})
	if err != nil {
		return sustainedReplica{}, err
	}
	return sustainedReplica{
		propose: func(command []byte) error {
			_, err := node.Propose(context.Background(), command)
			return err
		},
		snapshot: node.Snapshot,
		status: func() (bool, uint64) {
			status := node.Status()
			return status.Leader == status.ID, status.Term
		},
		handBack: func() error { return node.TransferLeadership(context.Background(), ids[0]) },
	}, nil
}

type hashicorpPages struct{ state *sustainedState }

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
type hashicorpView sustainedView

func (v hashicorpView) Persist(sink hraft.SnapshotSink) error { return v(sink) }
func (hashicorpView) Release()                                {}

func sustainedHashicorp(s sustainedSettings, state *sustainedState) (sustainedReplica, error) {
	var servers []hraft.Server
	for i, address := range s.Addresses {
		servers = append(servers, hraft.Server{ID: hraft.ServerID(fmt.Sprint(i)), Address: hraft.ServerAddress(address)})
	}
	store, err := raftwal.Open(s.Dir)
	if err != nil {
		return sustainedReplica{}, err
	}
	cache, err := hraft.NewLogCache(hashicorpCachedEntries, store)
	if err != nil {
		return sustainedReplica{}, err
	}
	snapshots, err := hraft.NewFileSnapshotStore(s.Dir, 1, io.Discard)
	if err != nil {
		return sustainedReplica{}, err
	}
	link, err := hraft.NewTCPTransport(s.Addresses[s.Node], nil, 3, 10*time.Second, io.Discard)
	if err != nil {
		return sustainedReplica{}, err
	}
	cfg := hashicorpConfig(servers[s.Node].ID)
	cfg.SnapshotThreshold = math.MaxUint64
	node, err := hraft.NewRaft(cfg, hashicorpPages{state}, cache, store, snapshots, link)
	if err != nil {
		return sustainedReplica{}, err
	}
	if s.Node == 0 {
		err = node.BootstrapCluster(hraft.Configuration{Servers: servers}).Error()
	}
	return sustainedReplica{
		propose:  func(command []byte) error { return node.Apply(command, 0).Error() },
		snapshot: func(context.Context) error { return node.Snapshot().Error() },
		status:   func() (bool, uint64) { return node.State() == hraft.Leader, node.CurrentTerm() },
		handBack: func() error { return node.LeadershipTransferToServer(servers[0].ID, servers[0].Address).Error() },
	}, err
}

type dragonboatPages struct{ state *sustainedState }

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
	return view.(sustainedView)(w)
}

func (p dragonboatPages) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	return p.state.restore(r)
}

func sustainedDragonboat(s sustainedSettings, state *sustainedState) (sustainedReplica, error) {
	members := map[uint64]dragonboat.Target{}
	for i, address := range s.Addresses {
		members[uint64(i+1)] = address
	}
	id := uint64(s.Node + 1)
	host, err := dragonboatHost(s.Dir, members[id])
	if err != nil {
		return sustainedReplica{}, err
	}
	cfg := dragonboatConfig(id)
	// By default no entry stays behind a snapshot, and a follower that is a little late needs the whole state.
	cfg.CompactionOverhead = hraft.DefaultConfig().TrailingLogs
	machine := func(uint64, uint64) sm.IConcurrentStateMachine { return dragonboatPages{state} }
	err = host.StartConcurrentReplica(members, false, machine, cfg)
	return sustainedReplica{
		// A proposal that an election has lost waits for its whole timeout. The longest election timeout is 2 s.
		propose: dragonboatProposer(host, 2*time.Second),
		snapshot: func(ctx context.Context) error {
			_, err := host.SyncRequestSnapshot(ctx, dragonboatShard, dragonboat.DefaultSnapshotOption)
			return err
		},
		status: func() (bool, uint64) {
			leader, term, known, err := host.GetLeaderID(dragonboatShard)
			return err == nil && known && leader == id, term
		},
		handBack: func() error { return host.RequestLeaderTransfer(dragonboatShard, 1) },
	}, err
}
