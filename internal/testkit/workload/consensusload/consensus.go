// Package consensusload holds the shared benchmark work of the consensus protocols.
package consensusload

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/hostload"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Leader returns a function that proposes to whichever replica takes it.
func Leader(replicas []consensus.Replica) func(command []byte) error {
	var leader atomic.Pointer[consensus.Replica]
	leader.Store(&replicas[0])
	ctx := context.Background()
	return func(command []byte) error {
		for {
			_, err := (*leader.Load()).Propose(ctx, command)
			if !errors.Is(err, coterie.ErrNotLeader) {
				return err
			}
			for i := range replicas {
				if s := replicas[i].Status(); s.Leader == s.ID {
					leader.Store(&replicas[i])
				}
			}
			time.Sleep(time.Millisecond)
		}
	}
}

// Voters returns the ids without addresses.
func Voters(ids []coterie.NodeID) map[coterie.NodeID]string {
	voters := map[coterie.NodeID]string{}
	for _, id := range ids {
		voters[id] = ""
	}
	return voters
}

// Raft starts Raft replicas in memory.
func Raft(network *transport.Network, ids []coterie.NodeID) (replicas []consensus.Replica, err error) {
	for _, id := range ids {
		n, err := raft.Start(raft.Config{
			ID: id, Voters: Voters(ids), StateMachine: workload.Nothing{}, Transport: network.Join(id),
			Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
		})
		if err != nil {
			return replicas, err
		}
		replicas = append(replicas, n)
	}
	return replicas, nil
}

// Paxos starts Multi-Paxos replicas in memory.
func Paxos(network *transport.Network, ids []coterie.NodeID) (replicas []consensus.Replica, err error) {
	for _, id := range ids {
		n, err := paxos.Start(paxos.Config{
			ID: id, Voters: Voters(ids), StateMachine: workload.Nothing{}, Transport: network.Join(id),
			Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
		})
		if err != nil {
			return replicas, err
		}
		replicas = append(replicas, n)
	}
	return replicas, nil
}

// Signed returns a function that starts replicas with a key each.
func Signed[N consensus.Replica](
	start func(hotstuff.Config) (N, error),
) func(*transport.Network, []coterie.NodeID) ([]consensus.Replica, error) {
	key := func(id coterie.NodeID) ed25519.PrivateKey {
		seed := sha256.Sum256([]byte(id))
		return ed25519.NewKeyFromSeed(seed[:])
	}
	return func(network *transport.Network, ids []coterie.NodeID) (replicas []consensus.Replica, err error) {
		keys := map[coterie.NodeID]ed25519.PublicKey{}
		for _, id := range ids {
			keys[id] = key(id).Public().(ed25519.PublicKey)
		}
		for _, id := range ids {
			n, err := start(hotstuff.Config{
				ID: id, Voters: Voters(ids), Keys: keys, Key: key(id), StateMachine: workload.Nothing{},
				Transport: network.Join(id), Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
			})
			if err != nil {
				return replicas, err
			}
			replicas = append(replicas, n)
		}
		return replicas, nil
	}
}

// Proposer starts a warm cluster, and returns a function that commits a command of 16 bytes.
func Proposer(b *testing.B, nodes int, start func(*transport.Network, []coterie.NodeID) ([]consensus.Replica, error)) func() error {
	b.Helper()
	var ids []coterie.NodeID
	for i := range nodes {
		ids = append(ids, coterie.NodeID(rune('a'+i)))
	}
	replicas, err := start(hostload.GroupNetwork(), ids)
	for _, r := range replicas {
		workload.Cleanup(b, r.Close)
	}
	workload.Check(b, err)
	propose, command := Leader(replicas), bytes.Repeat([]byte("x"), 16)
	for range 64 {
		workload.Check(b, propose(command))
	}
	return func() error { return propose(command) }
}

// PBFT starts a PBFT replica for Signed.
func PBFT(c hotstuff.Config) (*pbft.Node, error) {
	return pbft.Start(pbft.Config{
		ID: c.ID, Voters: c.Voters, Keys: c.Keys, Key: c.Key, StateMachine: c.StateMachine,
		Transport: c.Transport, Journal: c.Journal, Snapshots: c.Snapshots,
	})
}
