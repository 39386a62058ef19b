// Observe loads a Raft cluster, breaks it, and shows the effects in metrics, spans and a diagram.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/spans"
	"github.com/coterie-go/coterie/transport/sim/live"
	"github.com/coterie-go/coterie/transport/tcp"
)

const about = `Three Raft nodes over TCP take 500 writes/s, with a partition and a slow disk.
A second run cuts off a majority, and the error budget must stop that run.
The program exits with 1 if an acknowledged write is lost or a fault is left.`

var (
	duration = flag.Duration("duration", 10*time.Second, "length of the first run, from 1s to 30s")
	short    = flag.Bool("short", false, "take about 5 s in all, whatever -duration says")
	serve    = flag.Bool("serve", false, "keep the cluster and its metrics running until an interrupt")
	listen   = flag.String("listen", "127.0.0.1:0", "address of /metrics")
	diagram  = flag.String("diagram", "", "file for the diagram; default a new temporary file")
)

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "observe:", err)
		os.Exit(1)
	}
}

var ids = []coterie.NodeID{"a", "b", "c"}

// kept is the number of spans, and of messages, that a node keeps. It suffices for the first run.
const kept = 100_000

type node struct {
	id       coterie.NodeID
	tcp      *tcp.Transport
	raft     *raft.Node
	capture  *live.Capture
	recorder *spans.Recorder
}

type cluster struct {
	nodes   []*node
	client  client
	set     metrics.Set
	dir     string
	closers []io.Closer
}

// wrapper stands between a node and its network and disk.
type wrapper interface {
	Transport(coterie.Transport) coterie.Transport
	Journal(coterie.Journal) coterie.Journal
	Snapshots(coterie.Snapshots) coterie.Snapshots
}

func (c *cluster) start(ctx context.Context, wrap wrapper) (err error) {
	if c.dir, err = os.MkdirTemp("", "observe"); err != nil {
		return err
	}
	if c.client.recorder, err = spans.NewRecorder(spans.Config{Node: "client", Capacity: kept}); err != nil {
		return err
	}
	voters := map[coterie.NodeID]string{}
	for _, id := range ids {
		n := &node{id: id}
		if n.tcp, err = tcp.Start(tcp.Config{ID: id, Listen: "127.0.0.1:0"}); err != nil {
			return err
		}
		c.nodes, c.closers, voters[id] = append(c.nodes, n), append(c.closers, n.tcp), n.tcp.Addr().String()
	}
	for _, n := range c.nodes {
		if err := c.startRaft(n, voters, wrap); err != nil {
			return err
		}
		if err := c.startService(n); err != nil {
			return err
		}
	}
	return errors.Join(metrics.Runtime(&c.set), retry(ctx, c.ready))
}

func (c *cluster) startRaft(n *node, voters map[coterie.NodeID]string, wrap wrapper) error {
	for id, address := range voters {
		if id == n.id {
			continue
		}
		if err := n.tcp.SetPeer(id, address); err != nil {
			return err
		}
	}
	journal, err := wal.Open(wal.Config{Dir: filepath.Join(c.dir, string(n.id)+"-log")})
	if err != nil {
		return err
	}
	c.closers = append(c.closers, journal)
	snapshots, err := wal.OpenSnapshots(filepath.Join(c.dir, string(n.id)+"-snapshots"))
	if err != nil {
		return err
	}
	n.capture, err = live.NewCapture(wrap.Transport(n.tcp), live.CaptureConfig{Nodes: ids, Describer: new(raft.Core), Limit: kept})
	if err != nil {
		return err
	}
	n.raft, err = raft.Start(raft.Config{
		ID: n.id, Voters: voters, StateMachine: keySet{}, ElectionTimeout: 300 * time.Millisecond,
		Transport: n.capture, Journal: wrap.Journal(journal), Snapshots: wrap.Snapshots(snapshots),
	})
	if err != nil {
		return err
	}
	c.closers = append(c.closers, n.capture, n.raft)
	labels := metrics.Labels{"node": string(n.id)}
	return errors.Join(
		metrics.Add(&c.set, "raft", labels, n.raft.Metrics),
		metrics.Add(&c.set, "tcp", labels, n.tcp.Metrics),
		metrics.Add(&c.set, "wal", labels, journal.Metrics))
}

// startService starts the node's server, and connects the client to it.
func (c *cluster) startService(n *node) (err error) {
	if n.recorder, err = spans.NewRecorder(spans.Config{Node: n.id, Capacity: kept}); err != nil {
		return err
	}
	server, err := rpc.NewServer(rpc.ServerConfig{Intercept: []rpc.Interceptor{n.recorder.Server}})
	if err != nil {
		return err
	}
	c.closers = append(c.closers, server)
	rpc.Handle(server, "propose", n.raft.Propose)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go func() { _ = server.Serve(listener) }()
	client, err := rpc.NewClient(rpc.ClientConfig{Addr: listener.Addr().String(), Intercept: []rpc.Interceptor{c.client.recorder.Client}})
	if err != nil {
		return err
	}
	c.closers, c.client.servers = append(c.closers, client), append(c.client.servers, client)
	return errors.Join(
		metrics.Add(&c.set, "rpc_server", metrics.Labels{"node": string(n.id)}, server.Metrics),
		metrics.Add(&c.set, "rpc_client", metrics.Labels{"peer": string(n.id)}, client.Metrics))
}

func (c *cluster) serveMetrics(address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	c.closers = append(c.closers, listener)
	http.Handle("/metrics", &c.set)
	go func() { _ = http.Serve(listener, nil) }()
	fmt.Printf("metrics: http://%s/metrics\n", listener.Addr())
	return nil
}

// ready returns nil when every node counts as a voter.
func (c *cluster) ready(context.Context) error {
	for _, n := range c.nodes {
		if m := n.raft.Metrics(); m.CommitIndex == 0 || m.DiskLost {
			return fmt.Errorf("node %s has not caught up", n.id)
		}
	}
	return nil
}

// leader returns the index of the leader, or 0 during an election.
func (c *cluster) leader() int { return max(slices.Index(ids, c.nodes[0].raft.Status().Leader), 0) }

func (c *cluster) close() {
	for _, closer := range slices.Backward(c.closers) {
		_ = closer.Close()
	}
	_ = os.RemoveAll(c.dir)
}

// retry calls try until it succeeds, for at most 20 s.
func retry(ctx context.Context, try func(context.Context) error) error {
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		tryCtx, cancel := context.WithTimeout(ctx, time.Second)
		err := try(tryCtx)
		cancel()
		if err == nil || ctx.Err() != nil || time.Since(start) > 20*time.Second {
			return err
		}
	}
}
