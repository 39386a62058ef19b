package leaderless_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// A store grows from three nodes to five while a client writes.
func ExampleNode_SetPlacement() {
	ctx := context.Background()
	three := []coterie.NodeID{"a", "b", "c"}
	five := []coterie.NodeID{"d", "e", "a", "b", "c"} // the new nodes get each placement first

	network := transport.NewNetwork(transport.NetworkConfig{})
	var nodes []*leaderless.Node
	for _, id := range five { // the new nodes start with the old ring too
		n, err := leaderless.Start(leaderless.Config{ID: id, Ring: tableOf(three), Transport: network.Join(id), Journal: new(host.MemoryJournal)})
		exitOn(err)
		defer n.Close()
		nodes = append(nodes, n)
	}
	written := keepWriting(ctx, nodes[4])

	place := func(ring, also []coterie.NodeID) {
		for _, n := range nodes {
			exitOn(n.SetPlacement(ctx, leaderless.Placement{Ring: tableOf(ring), Also: tableOf(also)}))
		}
	}
	place(three, five)
	for _, n := range nodes {
		awaitSync(ctx, n, len(five)-1)
	}
	place(five, three)
	place(five, nil)

	missing := 0
	for key := range <-written {
		value, err := nodes[0].Get(ctx, fmt.Sprint(key))
		exitOn(err)
		if len(value.Siblings) == 0 {
			missing++
		}
	}
	fmt.Println("missing keys:", missing)
	// Output: missing keys: 0
}

// awaitSync returns when a node has compared its keys with so many peers.
func awaitSync(ctx context.Context, n *leaderless.Node, peers int) {
	for range time.Tick(20 * time.Millisecond) {
		status, err := n.Status(ctx)
		exitOn(err)
		if len(status.SyncedWith) >= peers {
			return
		}
		exitOn(n.Sync(ctx)) // sooner than Config.SyncEvery
	}
}

// keepWriting writes the keys 0, 1, 2 and so on, until the caller receives their number.
func keepWriting(ctx context.Context, n *leaderless.Node) <-chan int {
	written := make(chan int)
	go func() {
		for key := 0; ; key++ {
			exitOn(n.Put(ctx, fmt.Sprint(key), []byte("value"), nil))
			select {
			case written <- key + 1:
				return
			default:
			}
		}
	}()
	return written
}

// tableOf returns a new table at each call, because a node owns its tables.
func tableOf(ids []coterie.NodeID) *hashring.Table[coterie.NodeID] {
	if ids == nil {
		return nil
	}
	table, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, ids...)
	exitOn(err)
	return table
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
