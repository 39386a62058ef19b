package gossip_test

import (
	"context"
	"fmt"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/transport"
)

// Fifty nodes of one process hear a message along a tree; in production each has a network transport.
func Example() {
	network := transport.NewNetwork(transport.NetworkConfig{})
	var peers []coterie.NodeID
	for i := range 50 {
		peers = append(peers, coterie.NodeID(fmt.Sprint("node-", i)))
	}
	var heard sync.WaitGroup
	heard.Add(len(peers))
	var first *gossip.Node
	for _, id := range peers {
		node, err := gossip.Start(gossip.Config{
			ID: id, Group: "caches", Peers: peers, Mode: gossip.Lazy, Transport: network.Join(id),
			Handle: func(gossip.Delivered) { heard.Done() },
		})
		if err != nil {
			fmt.Println(err)
			return
		}
		defer node.Close()
		if first == nil {
			first = node
		}
	}
	if _, err := first.Broadcast(context.Background(), []byte("cache key 17 is stale")); err != nil {
		fmt.Println(err)
	}
	heard.Wait()
	fmt.Println("all have heard")
	// Output: all have heard
}
