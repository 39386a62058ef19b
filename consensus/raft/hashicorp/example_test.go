package hashicorp_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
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
