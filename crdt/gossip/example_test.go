package gossip_test

import (
	"context"
	"encoding"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Two nodes of one process share a set. On two machines the transport is one of package transport/tcp, and the journal a
// wal.Log.
func Example() {
	network := transport.NewNetwork(transport.NetworkConfig{})
	merged := make(chan any, 1)
	start := func(id, peer coterie.NodeID, set *crdt.ORSet[string]) *gossip.Node {
		node, err := gossip.Start(gossip.Config{
			ID: id, Group: "carts", Peers: []coterie.NodeID{peer}, State: gossip.State(set),
			Transport: network.Join(id), Journal: new(host.MemoryJournal),
			Handle: func(event any) { merged <- event },
		})
		if err != nil {
			panic(err)
		}
		return node
	}
	var mine, theirs crdt.ORSet[string]
	a, b := start("a", "b", &mine), start("b", "a", &theirs)
	defer a.Close()
	defer b.Close()

	ctx := context.Background()
	err := a.Update(ctx, func() (encoding.BinaryMarshaler, error) { return mine.Add("a", "milk"), nil })
	fmt.Println(err)
	fmt.Printf("%+v\n", <-merged)
	err = b.View(ctx, func() { fmt.Println(theirs.Contains("milk")) })
	fmt.Println(err)
	// Output:
	// <nil>
	// {From:a}
	// true
	// <nil>
}

// A text that is edited at several nodes is replicated in the same way.
func ExampleNode_Update_text() {
	var page text.Text
	node, err := gossip.Start(gossip.Config{
		ID: "a", Peers: []coterie.NodeID{"b"}, State: &page,
		Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"), Journal: new(host.MemoryJournal),
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()
	ctx := context.Background()
	fmt.Println(node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return page.Insert("a", 0, "hello") }))
	fmt.Println(node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return page.Insert("a", 99, "!") }))
	_ = node.View(ctx, func() { fmt.Println(page.String()) })
	// Output:
	// <nil>
	// text: out of range: insertion at 99 of 5
	// hello
}

// One node of a pair. Update succeeds although the peer is not running yet.
func ExampleStart() {
	ctx := context.Background()
	network := transport.NewNetwork(transport.NetworkConfig{}) // in memory, shared by all nodes
	var cart crdt.ORSet[string]
	node, err := gossip.Start(gossip.Config{
		ID:        "a",
		Group:     "carts",               // the same on all nodes
		Peers:     []coterie.NodeID{"b"}, // all other nodes; start "b" in the same way
		State:     gossip.State(&cart),
		Transport: network.Join("a"),
		Journal:   new(host.MemoryJournal),
	})
	if err != nil {
		panic(err)
	}
	defer node.Close()

	err = node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return cart.Add("a", "milk"), nil })
	if err != nil {
		panic(err)
	}
	err = node.View(ctx, func() { fmt.Println(cart.Contains("milk")) }) // true
	if err != nil {
		panic(err)
	}
	// Output: true
}
