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

	roster *raft.Node // a group of all nodes: its members are the cluster
	facts  *store     // the state of the roster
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
	link, err := tcp.Start(tcp.Config{
		ID: n.ID, Listen: n.Peers[n.ID], Peers: n.Peers, TLS: n.TLS, Insecure: n.Insecure, AcceptUnknown: true, Log: slog.Default(),
	})
	if err != nil {
		return err
	}
	n.mux = transport.NewMux(n.Faults.Transport(link))
	n.closers = append(n.closers, n.mux)
	n.facts = newStore(shards)
	if n.roster, err = n.startGroup("roster", 1, len(n.Peers), n.facts, nil); err != nil {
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
		if !n.bootstrapped() {
			return "", errors.New("not all shards have begun")
		}
		return "", addMember(ctx, n.roster, rpc.Peer(ctx), string(r.body))
	})
	for _, s := range n.shards {
		rpc.Handle(server, s.method(), s.answer)
	}
	n.endpoint = rpc.NewEndpoint(n.mux.Channel(0), server)
	n.closers = append(n.closers, server, n.endpoint)
	return nil
}

// startGroup starts this node's part of a group. A node that is not a member stays empty and idle until a leader adds it.
func (n *node) startGroup(name string, channel, size int, state *store, event func(time.Time, any)) (*raft.Node, error) {
	snapshots, err := wal.OpenSnapshots(filepath.Join(n.Dir, name))
	if err != nil {
		return nil, err
	}
	voters := map[coterie.NodeID]string{}
	for _, id := range n.table.LocateN(name, size) {
		voters[id] = n.Peers[id]
	}
	isShard, log := state != n.facts, slog.With("group", name)
	if isShard {
		log = slog.New(warnings{log.Handler(), func() bool { return slices.Contains(n.table.LocateN(name, size), n.ID) }})
	}
	group, err := raft.Start(raft.Config{
		ID: n.ID, Voters: voters, Join: n.Join || isShard || size == 1, StateMachine: state, MaxCommandBytes: 3 * maxCommand,
		Transport: n.mux.Channel(uint64(channel)), Journal: n.log.Stream(name), Snapshots: snapshots, TrailingBytes: 4 << 20,
		Driver: consensus.Config{Event: event, SnapshotBytes: 16 << 20}, Log: log,
	})
	if err == nil {
		n.closers = append(n.closers, group)
	}
	return group, err
}

// warnings hides the routine events, which each shard would repeat. A shard that has moved away logs only errors.
type warnings struct {
	slog.Handler
	here func() bool
}

func (w warnings) Enabled(_ context.Context, level slog.Level) bool {
	return level > slog.LevelWarn || level == slog.LevelWarn && w.here()
}

func (w warnings) WithAttrs(a []slog.Attr) slog.Handler {
	return warnings{w.Handler.WithAttrs(a), w.here}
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
func repeat(ctx context.Context, group *raft.Node, limit time.Duration, step func(context.Context) error) error {
	for tick := time.Tick(200 * time.Millisecond); ; {
		bounded, cancel := context.WithTimeout(ctx, limit)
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
