// Package kvload holds the shared benchmark work of stores on a single Raft node.
package kvload

import (
	"context"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/transport/host"
)

// Solo starts a Raft cluster of one node in memory, and waits for its election.
func Solo(b *testing.B, machine coterie.StateMachine) *raft.Node {
	b.Helper()
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: machine, Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
	})
	workload.Check(b, err)
	workload.Cleanup(b, node.Close)
	_, err = node.WaitLeader(b.Context())
	workload.Check(b, err)
	return node
}

// KV starts a kv.Store on a Solo node, and returns a client and its replica.
func KV(b *testing.B) (*kv.Client, consensus.Replica) {
	b.Helper()
	store, err := kv.New(kv.Config{})
	workload.Check(b, err)
	replica := kv.Watchable(Solo(b, store), store)
	client, err := kv.NewClient(kv.ClientConfig{Replica: replica})
	workload.Check(b, err)
	workload.Cleanup(b, func() error { return client.Close(context.Background()) })
	return client, replica
}
