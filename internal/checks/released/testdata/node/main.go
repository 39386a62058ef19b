// Command node is one node of a replicated store. The test of a rolling upgrade builds it with each version.
//
//	node ID DIR CLIENTS a=HOST:PORT,b=HOST:PORT,c=HOST:PORT
//
// It answers each line of its standard input by one line, and stops when the input ends. See answer for the commands.
// The program must compile with release 7.
package main

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/rpc"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3], os.Args[4]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(id, dir, clients, peers string) (err error) {
	voters := map[coterie.NodeID]string{}
	for peer := range strings.SplitSeq(peers, ",") {
		name, addr, _ := strings.Cut(peer, "=")
		voters[coterie.NodeID(name)] = addr
	}
	store, err := kv.New(kv.Config{})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{
		ID: coterie.NodeID(id), Voters: voters, Dir: dir, StateMachine: store, Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
		// A stopped node must need a snapshot: neither the log nor the queue of the transport may hold all that it missed.
		TrailingEntries: -1, MaxInflightMessages: 8,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	server, err := rpc.NewServer(rpc.ServerConfig{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	consensus.Serve(server, kv.Watchable(node, store))
	listener, err := net.Listen("tcp", clients)
	if err != nil {
		return err
	}
	go func() { _ = server.Serve(listener) }()
	client, err := kv.NewClient(kv.ClientConfig{Replica: kv.Watchable(node, store)})
	if err != nil {
		return err
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		line, err := answer(context.Background(), node, client, input.Text())
		if err != nil {
			return fmt.Errorf("%s: %w", input.Text(), err)
		}
		fmt.Println(line)
	}
	return nil
}

func answer(ctx context.Context, node *raft.Node, client *kv.Client, line string) (any, error) {
	switch command, argument, _ := strings.Cut(line, " "); command {
	case "digest": // of the values below a prefix; the read is linearizable, so the node catches up first
		sum := sha256.New()
		for got, err := range client.All(ctx, kv.Prefix(argument), 0) {
			if err != nil {
				return nil, err
			}
			sum.Write(got.Value)
		}
		return fmt.Sprintf("%x", sum.Sum(nil)), nil
	case "transfer": // the answer is the error, because the caller tries again
		return node.TransferLeadership(ctx, coterie.NodeID(argument)), nil
	case "leader":
		return node.Status().Leader, nil
	case "compact":
		return "done", compact(ctx, node)
	case "installs":
		return node.Metrics().Installs, nil
	}
	return nil, errors.New("unknown command")
}

// compact takes snapshots until the entries that are applied now have left the log. One snapshot may be too few, because a
// leader keeps the log for a follower that has answered lately.
func compact(ctx context.Context, node *raft.Node) error {
	retry := time.Tick(200 * time.Millisecond)
	for applied := node.Status().Applied; node.Metrics().FirstIndex <= applied; <-retry {
		if err := node.Snapshot(ctx); err != nil && !errors.Is(err, coterie.ErrOverloaded) {
			return err
		}
	}
	return nil
}
