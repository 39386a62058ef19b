package merkle_test

import (
	"context"
	"fmt"
	"maps"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/transport"
)

// Two nodes that hold 100,000 keys and differ in three.
func Example() {
	ctx := context.Background()
	network := transport.NewNetwork(transport.NetworkConfig{})
	nodes := map[coterie.NodeID]*merkle.Node{}
	for _, id := range []coterie.NodeID{"a", "b"} {
		tree, err := merkle.Build(merkle.Config{}, func(yield func(string, []byte) bool) {
			for i := range 100_000 {
				if !yield(fmt.Sprint("key", i), []byte("1")) {
					return
				}
			}
		})
		if err != nil {
			fmt.Println(err)
			return
		}
		node, err := merkle.Start(merkle.SyncConfig{Tree: tree, Transport: network.Join(id)})
		if err != nil {
			fmt.Println(err)
			return
		}
		defer node.Close()
		nodes[id] = node
	}
	err := nodes["b"].Update(ctx, func(tree *merkle.Tree) {
		tree.Set("key5", []byte("2"))
		tree.Set("new", []byte("1"))
		tree.Delete("key7")
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	differences, stats, err := nodes["a"].Sync(ctx, "b")
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, d := range differences {
		fmt.Println(d.Key, d.Side)
	}
	fmt.Println("in under 1 kB:", stats.BytesSent+stats.BytesReceived < 1000)
	// Unordered output:
	// key7 left
	// new right
	// key5 both
	// in under 1 kB: true
}

// An exchange without a Node. Your own protocol can carry the requests and replies.
func ExampleExchange() {
	a, _ := merkle.New(merkle.Config{})
	b, _ := merkle.New(merkle.Config{})
	a.Set("x", []byte("1"))
	b.Set("x", []byte("2"))
	exchange := merkle.NewExchange(a, 1)
	for !exchange.Done() {
		reply, err := merkle.Answer(b, exchange.Request())
		if err != nil {
			fmt.Println(err)
			return
		}
		if _, err := exchange.Receive(reply); err != nil {
			fmt.Println(err)
			return
		}
	}
	for key, side := range exchange.Differences() {
		fmt.Println(key, side)
	}
	fmt.Println(exchange.Stats().Rounds, "rounds")
	// Output:
	// x both
	// 2 rounds
}

// Use XXHash where all clients are trusted. Use SHA256 with a secret that all replicas share where
// clients may choose keys and values to hide a difference.
func ExampleBuild() {
	store := map[string][]byte{"x": []byte("1"), "y": []byte("2")}
	fast, err := merkle.Build(merkle.Config{}, maps.All(store))
	if err != nil {
		fmt.Println(err)
		return
	}
	strong, err := merkle.Build(merkle.Config{Hash: merkle.SHA256, Secret: []byte("of the replicas")}, maps.All(store))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(fast.Len(), strong.Len(), fast.Root() == strong.Root())
	// Output: 2 2 false
}

// Two trees in one process.
func ExampleDiff() {
	a, err := merkle.New(merkle.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	b, _ := merkle.New(merkle.Config{})
	for i := range 1000 {
		key := fmt.Sprint("key", i)
		a.Set(key, []byte("1"))
		b.Set(key, []byte("1"))
	}
	fmt.Println(a.Root() == b.Root())
	b.Set("key7", []byte("2"))
	b.Delete("key8")
	for key, side := range merkle.Diff(a, b) {
		fmt.Println(key, side)
	}
	// Output:
	// true
	// key8 left
	// key7 both
}

// Two trees are compared in one process, and then over a network.
func ExampleNode_Sync() {
	ctx := context.Background()
	ours, err := merkle.New(merkle.Config{}) // a *merkle.Tree
	if err != nil {
		panic(err)
	}
	theirs, err := merkle.New(merkle.Config{})
	if err != nil {
		panic(err)
	}
	ours.Set("x", []byte("v1")) // the key and its version, or the value itself
	theirs.Set("x", []byte("v2"))
	for key, side := range merkle.Diff(ours, theirs) { // in one process
		fmt.Println(key, side) // x both
	}

	network := transport.NewNetwork(transport.NetworkConfig{}) // or between nodes
	a, err := merkle.Start(merkle.SyncConfig{Tree: ours, Transport: network.Join("a")})
	if err != nil {
		panic(err)
	}
	defer a.Close()
	b, err := merkle.Start(merkle.SyncConfig{Tree: theirs, Transport: network.Join("b")})
	if err != nil {
		panic(err)
	}
	defer b.Close()
	err = b.Update(ctx, func(tree *merkle.Tree) { tree.Delete("x") }) // the node now owns its tree
	if err != nil {
		panic(err)
	}
	differences, _, err := a.Sync(ctx, "b") // the second result is the Stats
	if err != nil {
		panic(err)
	}
	for _, d := range differences {
		fmt.Println(d.Key, d.Side) // x left
	}
	// Output:
	// x both
	// x left
}
