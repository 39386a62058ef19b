package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

type coteriePages struct{ state *clusterState }

func (p coteriePages) Query([]byte) ([]byte, error)             { return nil, errors.ErrUnsupported }
func (p coteriePages) Snapshot() (func(io.Writer) error, error) { return p.state.freeze(), nil }
func (p coteriePages) Restore(r io.Reader) error                { return p.state.restore(r) }

func (p coteriePages) Apply(e coterie.Entry) []byte {
	p.state.apply(e.Command)
	return nil
}

var clusterIDs = [3]coterie.NodeID{"a", "b", "c"}

// raftDriver leaves the snapshots to the caller. A negative value would also lift the bound on the log in memory, which users have by default.
var raftDriver = consensus.Config{SnapshotBytes: 1 << 40}

func (s clusterSettings) voters() map[coterie.NodeID]string {
	voters := map[coterie.NodeID]string{}
	for i, id := range clusterIDs {
		voters[id] = s.Addresses[i]
	}
	return voters
}

func (s clusterSettings) raftConfig(state *clusterState) raft.Config {
	return raft.Config{ID: clusterIDs[s.Node], Voters: s.voters(), Dir: s.Dir, StateMachine: coteriePages{state}, Driver: raftDriver}
}

// coterieNode is a node of Raft or Paxos.
type coterieNode interface {
	Propose(context.Context, []byte) ([]byte, error)
	Snapshot(context.Context) error
	Status() coterie.Status
}

func coterieProposer(propose func(context.Context, []byte) ([]byte, error)) func([]byte) error {
	return func(command []byte) error {
		_, err := propose(context.Background(), command)
		return err
	}
}

func coterieReplica(node coterieNode, handBack func() error) clusterReplica {
	return clusterReplica{
		propose:  coterieProposer(node.Propose),
		snapshot: node.Snapshot,
		status: func() (bool, uint64) {
			status := node.Status()
			return status.Leader == status.ID, status.Term
		},
		handBack: handBack,
	}
}

func raftReplica(node *raft.Node) clusterReplica {
	return coterieReplica(node, func() error { return node.TransferLeadership(context.Background(), clusterIDs[0]) })
}

func clusterCoterie(s clusterSettings, states []*clusterState) ([]clusterReplica, error) {
	if len(states) > 1 {
		return clusterGroups(s, states)
	}
	node, err := raft.Start(s.raftConfig(states[0]))
	if err != nil {
		return nil, err
	}
	replica := raftReplica(node)
	if s.Node != 0 { // a follower takes writes through a session
		replica.propose = coterieProposer(consensus.NewProposer(node).Propose)
	}
	return []clusterReplica{replica}, nil
}

// clusterRaftWithSnapshots has the default snapshots, as clusterPaxos has.
func clusterRaftWithSnapshots(s clusterSettings, state *clusterState) (clusterReplica, error) {
	cfg := s.raftConfig(state)
	cfg.Driver = consensus.Config{}
	node, err := raft.Start(cfg)
	if err != nil {
		return clusterReplica{}, err
	}
	return raftReplica(node), nil
}

// clusterPaxos has the default snapshots, one after each 64 MiB. Without them its log in memory would have no bound.
func clusterPaxos(s clusterSettings, state *clusterState) (clusterReplica, error) {
	cfg := paxos.Config{ID: clusterIDs[s.Node], Voters: s.voters(), Dir: s.Dir, StateMachine: coteriePages{state}}
	if s.Node != 0 { // Paxos has no transfer of the leadership, so node 0 must win each election
		cfg.ElectionTimeout = 10 * time.Second
	}
	node, err := paxos.Start(cfg)
	if err != nil {
		return clusterReplica{}, err
	}
	return coterieReplica(node, func() error { return errors.ErrUnsupported }), nil
}

// clusterGroups gives each group a channel of one transport, and a stream of one log.
func clusterGroups(s clusterSettings, states []*clusterState) (replicas []clusterReplica, err error) {
	id := clusterIDs[s.Node]
	peers := s.voters()
	delete(peers, id)
	link, err := tcp.Start(tcp.Config{ID: id, Listen: s.Addresses[s.Node], Peers: peers})
	if err != nil {
		return nil, err
	}
	mux := transport.NewMux(link)
	log, err := wal.Open(wal.Config{Dir: filepath.Join(s.Dir, "log"), Owner: id})
	if err != nil {
		return nil, err
	}
	for group, state := range states {
		name := fmt.Sprint("group-", group)
		cfg := s.raftConfig(state)
		cfg.Dir = filepath.Join(s.Dir, name)
		cfg.Transport = mux.Channel(uint64(group))
		cfg.Journal = log.Stream(name)
		node, err := raft.Start(cfg)
		if err != nil {
			return nil, err
		}
		replicas = append(replicas, raftReplica(node))
	}
	return replicas, nil
}
