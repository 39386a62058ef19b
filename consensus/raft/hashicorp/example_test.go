package hashicorp_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
	"github.com/coterie-go/coterie/transport"
)

func Example() {
	ctx := context.Background()
	dir, _ := os.MkdirTemp("", "node")
	defer func() { _ = os.RemoveAll(dir) }()

	fsm := newStore() // your raft.FSM, unchanged
	node, err := hashicorp.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir}, fsm)
	if err != nil {
		log.Panic(err)
	}
	defer func() { _ = node.Close() }()
	if _, err := node.WaitLeader(ctx); err != nil {
		log.Panic(err)
	}
	response, _, err := node.Apply(ctx, []byte("sky=blue"))
	fmt.Println(response.(written).Command, err)
	// Output: sky=blue <nil>
}

// The first node bootstraps the cluster, and the others join it later.
func ExampleStart_join() {
	ctx := context.Background()
	dir, _ := os.MkdirTemp("", "nodes")
	defer func() { _ = os.RemoveAll(dir) }()
	network := transport.NewNetwork(transport.NetworkConfig{})
	start := func(id coterie.NodeID) *hashicorp.Node {
		node, err := hashicorp.Start(raft.Config{
			ID: id, Voters: map[coterie.NodeID]string{"a": ""}, Join: true, Dir: filepath.Join(dir, string(id)), Transport: network.Join(id),
		}, newStore())
		if err != nil {
			log.Panic(err)
		}
		return node
	}

	a, b := start("a"), start("b")
	defer func() { _, _ = b.Close(), a.Close() }()
	fmt.Println(a.Found(ctx))             // in place of BootstrapCluster
	fmt.Println(a.AddVoter(ctx, "b", "")) // with TCP, pass the address of b
	// Output:
	// <nil>
	// <nil>
}
