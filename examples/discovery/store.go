package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/consensus/kv/config"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

var registryNodes = []coterie.NodeID{"r1", "r2", "r3"}

// closers closes its elements in reverse order.
type closers []io.Closer

func (c closers) close() {
	for _, each := range slices.Backward(c) {
		_ = each.Close()
	}
}

// store is a backend of three Raft nodes with a kv store.
type store struct {
	dir     string
	addrs   map[coterie.NodeID]string // for clients
	nodes   []*raft.Node
	running closers
}

type settings struct{ Price int }

func (s settings) validate() error {
	if s.Price <= 0 {
		return errors.New("the price must be positive")
	}
	return nil
}

func openStore(ctx context.Context) (_ stoppable, err error) {
	s := &store{addrs: map[coterie.NodeID]string{}}
	for _, id := range registryNodes {
		if s.addrs[id], err = trial.FreeAddress(); err != nil {
			return nil, err
		}
	}
	if s.dir, err = os.MkdirTemp("", "discovery"); err != nil {
		return nil, err
	}
	if err = s.start(); err == nil {
		err = await(ctx, func() bool { return !slices.ContainsFunc(s.nodes, catchingUp) })
	}
	if err != nil {
		s.close()
	}
	return s, err
}

func catchingUp(node *raft.Node) bool {
	m := node.Metrics()
	return m.CommitIndex == 0 || m.DiskLost
}

func (s *store) start() (err error) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	for _, id := range registryNodes {
		err = errors.Join(err, s.startNode(id, network.Join(id)))
	}
	return err
}

func (s *store) startNode(id coterie.NodeID, link coterie.Transport) error {
	machine, err := kv.New(kv.Config{})
	if err != nil {
		return err
	}
	server, err := rpc.NewServer(rpc.ServerConfig{ID: id})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{
		ID: id, Voters: map[coterie.NodeID]string{"r1": "", "r2": "", "r3": ""}, Transport: link,
		Dir: filepath.Join(s.dir, string(id)), StateMachine: machine, ElectionTimeout: 400 * time.Millisecond,
	})
	if err != nil {
		return err
	}
	s.nodes, s.running = append(s.nodes, node), append(s.running, link, node, server)
	consensus.Serve(server, kv.Watchable(node, machine))
	listener, err := net.Listen("tcp", s.addrs[id])
	if err == nil {
		go func() { _ = server.Serve(listener) }()
	}
	return err
}

func (s *store) stop() {
	s.running.close()
	s.nodes, s.running = nil, nil
}

func (s *store) close() {
	s.stop()
	_ = os.RemoveAll(s.dir)
}

// connection is a client of the store, with the live settings.
type connection struct {
	client   *kv.Client
	settings *config.Live[settings]
	closers
}

func (s *store) connect(ctx context.Context) (c connection, err error) {
	cluster, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: s.addrs})
	if err != nil {
		return c, err
	}
	if c.client, err = kv.NewClient(kv.ClientConfig{Replica: cluster}); err != nil {
		return c, err
	}
	c.settings, err = config.Open(ctx, config.Config[settings]{
		Client: c.client, Name: "orders", Default: settings{firstPrice}, Validate: settings.validate,
	})
	c.closers = closers{cluster, c.settings}
	return c, err
}

func (s *store) join(ctx context.Context, _ string) (*process, error) {
	c, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	reg, err := catalog.New(catalog.Config{Client: c.client, TTL: 3 * time.Second}) // so that the outage ends all leases
	return &process{registry: reg, price: func() int { return c.settings.Get().Price }, exit: func() {
		c.close()
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = reg.Close(ended)
	}}, err
}

func (s *store) setPrice(ctx context.Context, price int) error {
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	_, err = c.settings.Put(ctx, settings{price}, c.settings.Current().Number)
	return err
}
