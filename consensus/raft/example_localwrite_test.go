package raft_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
)

// Local write: the leader moves to a node that writes often. That saves the writer a round trip to the leader.
// Each write still waits for a majority. A transfer pauses all writes, so a service takes a much higher threshold.
func Example_localWrite() {
	const threshold = 3 // consecutive writes of one node
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir := orPanic(os.MkdirTemp("", "raft"))
	defer os.RemoveAll(dir)
	network, voters := transport.NewNetwork(transport.NetworkConfig{}), map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
	nodes := map[coterie.NodeID]*raft.Node{}
	for id := range voters {
		link := network.Join(id)
		defer link.Close()
		nodes[id] = orPanic(raft.Start(raft.Config{
			ID: id, Voters: voters, Dir: filepath.Join(dir, string(id)), Transport: link,
			StateMachine: orPanic(kv.New(kv.Config{})), ElectionTimeout: 100 * time.Millisecond,
		}))
		defer nodes[id].Close()
	}

	for _, writer := range []coterie.NodeID{"b", "c"} {
		client := orPanic(kv.NewClient(kv.ClientConfig{Replica: nodes[writer]}))
		defer client.Close(ctx)
		var leader coterie.NodeID
		for writes := 1; leader != writer; writes++ {
			orPanic(client.Put(ctx, "editor", []byte(writer)))
			if leader = orPanic(nodes[writer].WaitLeader(ctx)); leader != writer && writes%threshold == 0 {
				// Between machines this is a remote call. A failure loses no write, and later writes ask again.
				_ = nodes[leader].TransferLeadership(ctx, writer)
			}
		}
		fmt.Printf("%s writes, and %s leads\n", orPanic(client.Get(ctx, "editor")).Value, leader)
	}
	// Output:
	// b writes, and b leads
	// c writes, and c leads
}

// orPanic stands for error handling.
func orPanic[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
