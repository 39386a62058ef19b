// Command db is a sharded, replicated store of strings for Redis clients. Each shard is a Raft group on three nodes.
//
//	go run .           # the trial: leaders are killed, and a fourth node joins
//	go run . -serve    # three nodes, 16 shards; add -dir to keep the data
//	redis-cli -p 6401 set user:7 ann
//	redis-cli -p 6402 get user:7
//	redis-benchmark -p 6403 -q -c 50 -P 16 -t ping,set,get,incr,mset
//
// This adds a node, which takes over its share of the shards:
//
//	go run . -id d -join -dir d -listen 127.0.0.1:6404 -peers a=127.0.0.1:6501,b=127.0.0.1:6502,c=127.0.0.1:6503,d=127.0.0.1:6504
//
// The directory is a module of its own; in a copy, drop the replace line of go.mod.
//
// # Commands
//
//   - Data: GET, SET with EX, PX, NX and XX, MGET, MSET, DEL, EXISTS, INCR, INCRBY, EXPIRE without options, TTL, and SCAN with MATCH and COUNT.
//   - Connection: HELLO 2 and 3, PING, ECHO, SELECT 0, INFO, CONFIG GET, QUIT, READONLY and READWRITE.
//   - DEBUG DIGEST compares the replicas of each shard at one index of its log. It answers OK, or names a replica that differs.
//
// # Guarantees
//
//   - Any node takes any command. Commands are linearizable, and an answered write is on two disks.
//   - A command with several keys is atomic. Its keys must be in one shard, as {ann}:name and {ann}:mail are.
//   - A pipeline keeps its order within each shard. Different shards run their parts at the same time.
//   - After READONLY a connection reads the copy of its node. It never goes back, and sees its own writes. A node that is cut off
//     serves old and expired keys, unless -max-stale bounds their age.
//   - No node repeats a command. After 5 s without a majority, TRYAGAIN means "not done", and UNKNOWN "perhaps done, also later".
//     A client may repeat commands by itself: give go-redis MaxRetries -1.
//
// # Lost nodes
//
// A new cluster serves once all its nodes have started. From then on, start every node with -join. Without it, empty nodes that are
// a majority of their -peers can begin a second cluster.
// Replace a lost node by an empty directory, with the same id and address, and with all current nodes as -peers.
// A shard that has lost two disks answers TRYAGAIN forever: this program does not offer the recovery of package raft.
//
// # Limits
//
// A command has at most 1 MiB, an inline command 4 KiB, and a reply 4 MiB. A shard holds 256 MiB, in memory. Nodes cannot leave.
// A node keeps its last copy of a shard that has moved away.
// Clients have no password and no TLS, so keep the address of -listen private.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
)

var (
	shardCount = flag.Int("shards", 16, "number of shards, at most 256; equal on all nodes, forever")
	maxStale   = flag.Duration("max-stale", 0, "greatest age of a read after READONLY; 0 means no bound")
	compare    = flag.Bool("compare", false, "compare one node with three nodes through a crash")
	scale      = flag.Bool("scale", false, "measure the rate by shards, nodes and GOMAXPROCS")
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "A sharded, replicated store for Redis clients. Without flags it kills its nodes under load, and checks the history.")
		flag.PrintDefaults()
	}
	trial.Program{Nodes: 3, Port: 6401, Grows: true, Serve: serve, Trial: runTrial}.Main()
}

func serve(ctx context.Context, cfg trial.Node) error {
	if *shardCount < 1 || *shardCount > 256 || *maxStale < 0 {
		return errors.New("-shards must be from 1 to 256, and -max-stale must not be negative")
	}
	n := &node{Node: cfg, maxStale: *maxStale}
	defer n.close()
	if err := n.open(*shardCount); err != nil {
		return err
	}
	return n.run(ctx)
}

// run serves clients until ctx is done or a Raft group stops.
func (n *node) run(ctx context.Context) error {
	listener, err := net.Listen("tcp", n.Listen)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	g.Go(func() error { return repeat(ctx, n.roster, time.Second, n.followRoster) })
	g.Go(func() error { return repeat(ctx, n.roster, timeout/2, n.found) })
	for _, s := range n.shards {
		g.Go(func() error { return repeat(ctx, s.Node, time.Second, s.place) })
		g.Go(func() error { return s.reads.run(ctx) })
		g.Go(func() error { return s.writes.run(ctx) })
	}
	for ctx.Err() == nil {
		if socket, err := listener.Accept(); err == nil {
			g.Go(func() error { n.converse(ctx, socket); return nil })
		} else if ctx.Err() == nil {
			slog.Warn("db: cannot accept a client", "err", err)
			time.Sleep(time.Second)
		}
	}
	return g.Wait()
}
