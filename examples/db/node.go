package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/tcp"
)

const (
	copies  = 3
	timeout = 5 * time.Second // limits a command
)

// node is one process. All its Raft groups share one connection to each peer, and one log with one sync.
type node struct {
	trial.Node
	maxStale time.Duration
	log      *wal.Log
	mux      *transport.Mux
	endpoint *rpc.Endpoint
	clients  sync.Map // an *rpc.Client for each coterie.NodeID
	closers  []io.Closer

	joinWarning sync.Once

	roster *raft.Node // a group of all nodes without data: its members are the cluster
	table  *hashring.Table[coterie.NodeID]
	shards []*shard
}

func (n *node) open(shards int) (err error) {
	if n.table, err = hashring.New(hashring.Config[coterie.NodeID]{Partitions: 4096}, slices.Collect(maps.Keys(n.Peers))...); err != nil {
		return err
	}
	if n.log, err = wal.Open(wal.Config{Dir: filepath.Join(n.Dir, "log"), Owner: n.ID, Log: slog.Default()}); err != nil {
		return err
	}
	n.closers = append(n.closers, n.log)
	link, err := tcp.Start(tcp.Config{ID: n.ID, Listen: n.Peers[n.ID], Peers: n.Peers, AcceptUnknown: true, Log: slog.Default()})
	if err != nil {
		return err
	}
	n.mux = transport.NewMux(n.Faults.Transport(link))
	n.closers = append(n.closers, n.mux)
	if n.roster, err = n.startGroup("roster", 1, len(n.Peers), newStore(shards), nil); err != nil {
		return err
	}
	for i := range shards {
		s := &shard{node: n, name: fmt.Sprint("shard", i), store: newStore(shards)}
		if s.Node, err = n.startGroup(s.name, 2+i, copies, s.store, s.noteVerdict); err != nil {
			return err
		}
		s.proposer = consensus.NewProposer(s)
		s.reads, s.writes = newBatcher(s.read), newBatcher(s.proposer.Propose)
		n.shards = append(n.shards, s)
	}
	server, err := rpc.NewServer(rpc.ServerConfig{ID: n.ID, MaxMessage: 2 * maxReply})
	if err != nil {
		return err
	}
	rpc.Handle(server, "join", func(ctx context.Context, r request) (string, error) {
		return "", addMember(ctx, n.roster, rpc.Peer(ctx), string(r.body))
	})
	for _, s := range n.shards {
		rpc.Handle(server, s.method(), s.answer)
	}
	n.endpoint = rpc.NewEndpoint(n.mux.Channel(0), server)
	n.closers = append(n.closers, server, n.endpoint)
	return nil
}

// startGroup starts this node's part of a group. A node that is no member stays empty and idle until a leader adds it.
func (n *node) startGroup(name string, channel, size int, state *store, event func(time.Time, any)) (*raft.Node, error) {
	snapshots, err := wal.OpenSnapshots(filepath.Join(n.Dir, name))
	if err != nil {
		return nil, err
	}
	voters := map[coterie.NodeID]string{}
	for _, id := range n.table.LocateN(name, size) {
		voters[id] = n.Peers[id]
	}
	group, err := raft.Start(raft.Config{
		ID: n.ID, Voters: voters, Join: n.Join || voters[n.ID] == "", StateMachine: state, MaxCommandBytes: 3 * maxCommand,
		Transport: n.mux.Channel(uint64(channel)), Journal: n.log.Stream(name), Snapshots: snapshots, TrailingBytes: 4 << 20,
		Driver: consensus.Config{Event: event, SnapshotBytes: 16 << 20}, Log: slog.With("group", name),
	})
	if err == nil {
		n.closers = append(n.closers, group)
	}
	return group, err
}

func (n *node) close() {
	for _, c := range slices.Backward(n.closers) {
		_ = c.Close() // all answered writes are durable
	}
}

// call makes one try at another node. The clients of an Endpoint end with it.
func (n *node) call(ctx context.Context, peer coterie.NodeID, method string, r request) (_ []byte, err error) {
	client, ok := n.clients.Load(peer)
	if !ok {
		once := rpc.Options{Semantics: rpc.AtLeastOnce, MaxTries: 1, TryTimeout: timeout} // a duplicate of any request is harmless
		if client, err = rpc.NewClient(rpc.ClientConfig{Endpoint: n.endpoint, Peer: peer, MaxMessage: 2 * maxReply, Options: once}); err != nil {
			return nil, err
		}
		n.clients.Store(peer, client)
	}
	return rpc.Call[request, []byte](ctx, client.(*rpc.Client), method, r)
}

// repeat takes a step five times a second while a group runs.
func repeat(ctx context.Context, group *raft.Node, step func(context.Context) error) error {
	for tick := time.Tick(200 * time.Millisecond); ; {
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		_ = step(bounded) // the next step tries again, and Raft logs the causes
		cancel()
		select {
		case <-tick:
		case <-ctx.Done():
			return ctx.Err()
		case <-group.Done():
			return group.Err()
		}
	}
}

// followRoster makes the table equal to the voters of the roster. A new node asks to be added.
func (n *node) followRoster(ctx context.Context) (err error) {
	voters := n.roster.Metrics().Members.Voters()
	if len(voters) == 0 {
		var g errgroup.Group
		for id := range n.Peers {
			if n.Join && id != n.ID { // only the leader answers, because the others do not know this node's address
				g.Go(func() error { _, err := n.call(ctx, id, "join", request{body: []byte(n.Peers[n.ID])}); return err })
			}
		}
		if g.Wait() != nil && len(n.roster.Metrics().Members.Members) == 0 {
			n.joinWarning.Do(func() { slog.Warn("db: not added yet; -peers must list all nodes, and a majority must run") })
		}
		return nil
	}
	for _, id := range append(voters, slices.Collect(n.table.Nodes())...) {
		if !slices.Contains(voters, id) {
			err = errors.Join(err, n.table.Remove(id))
		} else if n.table.Weight(id) == 0 {
			err = errors.Join(err, n.table.Add(id))
		}
	}
	return err
}

// addMember adds a node, which votes once it has caught up.
func addMember(ctx context.Context, group *raft.Node, id coterie.NodeID, address string) error {
	if _, ok := group.Metrics().Members.Find(id); ok {
		return nil
	}
	return group.Reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: id, Address: address, Role: raft.Learner, AutoPromote: true}}})
}

// place moves a shard one step towards its nodes in the table. An old copy leaves only when all new copies vote.
func (s *shard) place(ctx context.Context) error {
	m, wanted := s.Metrics(), s.node.table.LocateN(s.name, copies)
	voters := m.Members.Voters()
	if s.held.Store(slices.Contains(voters, s.node.ID) && slices.Contains(wanted, s.node.ID) && !m.DiskLost); m.Role != raft.Leader {
		return nil
	}
	for _, id := range wanted {
		if !slices.Contains(voters, id) {
			if member, ok := s.node.roster.Metrics().Members.Find(id); ok {
				return addMember(ctx, s.Node, id, member.Address)
			}
			return nil
		}
	}
	for _, member := range m.Members.Members {
		if !slices.Contains(wanted, member.ID) && len(wanted) == copies {
			return s.Remove(ctx, member.ID)
		}
	}
	return nil
}
