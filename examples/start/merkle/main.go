// Merkle finds the few keys in which two large replicas differ, without sending the other keys.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/transport"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	network := transport.NewNetwork(transport.NetworkConfig{}) // between machines: transport/tcp with TLS
	nodes := map[coterie.NodeID]*merkle.Node{}
	for _, id := range []coterie.NodeID{"a", "b"} {
		tree, err := merkle.New(merkle.Config{})
		if err != nil {
			return err
		}
		for i := range 100_000 {
			tree.Set(fmt.Sprint("user/", i), []byte("version 1"))
		}
		node, err := merkle.Start(merkle.SyncConfig{Tree: tree, Transport: network.Join(id)})
		if err != nil {
			return err
		}
		defer func() { _ = node.Close() }()
		nodes[id] = node
	}

	// Replica a misses a write.
	if err := nodes["b"].Update(ctx, func(tree *merkle.Tree) { tree.Set("user/5", []byte("version 2")) }); err != nil {
		return err
	}

	differences, stats, err := nodes["a"].Sync(ctx, "b")
	if err != nil {
		return err
	}
	for _, d := range differences {
		fmt.Println("repair", d.Key) // fetch the value here, and keep the newer version
	}
	fmt.Println("the comparison took", stats.BytesSent+stats.BytesReceived, "bytes")
	return nil
}
