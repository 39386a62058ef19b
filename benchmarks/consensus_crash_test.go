package benchmarks

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/vsr"
	"github.com/coterie-go/coterie/consensus/zab"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/consensusload"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func consensusVSR(network *transport.Network, ids []coterie.NodeID) ([]consensus.Replica, error) {
	return consensusOfCores(network, ids, func(id coterie.NodeID) (consensus.Core, error) {
		return vsr.NewCore(vsr.Config{ID: id, Members: ids, Seed: 1})
	})
}

func consensusZab(network *transport.Network, ids []coterie.NodeID) ([]consensus.Replica, error) {
	return consensusOfCores(network, ids, func(id coterie.NodeID) (consensus.Core, error) {
		return zab.NewCore(zab.Config{ID: id, Members: ids, Seed: 1})
	})
}

func consensusOfCores(
	network *transport.Network, ids []coterie.NodeID, newCore func(coterie.NodeID) (consensus.Core, error),
) (replicas []consensus.Replica, err error) {
	for _, id := range ids {
		core, err := newCore(id)
		if err != nil {
			return replicas, err
		}
		driver, err := consensus.Start(core, consensus.Config{
			StateMachine: workload.Nothing{}, Transport: network.Join(id), Journal: &host.MemoryJournal{}, Snapshots: &raftFiles{},
		})
		if err != nil {
			return replicas, err
		}
		replicas = append(replicas, driver)
	}
	return replicas, nil
}

// epaxosKeys is a state machine without state. Equal commands conflict.
type epaxosKeys struct{ workload.Nothing }

func (*epaxosKeys) Apply([]byte) []byte        { return nil }
func (*epaxosKeys) Conflicts(a, b []byte) bool { return bytes.Equal(a, b) }

// BenchmarkEPaxos is BenchmarkConsensus with proposers at all three replicas. A share of the commands has the same key.
func BenchmarkEPaxos(b *testing.B) {
	b.Run("conflicts=0%/proposers=64/impl=coterie", func(b *testing.B) { epaxosMeasure(b, 3, 0) })
	b.Run("conflicts=2%/proposers=64/impl=coterie", func(b *testing.B) { epaxosMeasure(b, 3, 2) })
	b.Run("conflicts=100%/proposers=64/impl=coterie", func(b *testing.B) { epaxosMeasure(b, 3, 100) })
}

func epaxosMeasure(b *testing.B, proposingReplicas, conflictPercent uint64) {
	b.Helper()
	ctx, network := context.Background(), transport.NewNetwork(transport.NetworkConfig{Direct: true})
	peers := consensusload.Voters([]coterie.NodeID{"a", "b", "c"})
	var nodes []*epaxos.Node
	for id := range peers {
		node, err := epaxos.Start(epaxos.Config{
			ID: id, Peers: peers, StateMachine: &epaxosKeys{},
			Transport: network.Join(id), Journal: &host.MemoryJournal{}, Snapshots: &raftFiles{},
		})
		if err != nil {
			b.Fatal(err)
		}
		defer node.Close()
		nodes = append(nodes, node)
	}
	for _, node := range nodes { // until each replica has met a majority
		if _, err := node.Read(ctx, nil); err != nil {
			b.Fatal(err)
		}
	}
	var count atomic.Uint64
	propose := func() error {
		number, command := count.Add(1), make([]byte, 16)
		if number%100 >= conflictPercent {
			binary.LittleEndian.PutUint64(command, number)
		}
		_, err := nodes[number%proposingReplicas].Propose(ctx, command)
		return err
	}
	// Two replicas drop each other's messages until their handshake. The first conflicts then wait two heartbeats for a missed instance.
	var warmUp sync.WaitGroup
	for range 64 {
		warmUp.Go(func() {
			for range 16 {
				if err := propose(); err != nil {
					b.Error(err)
				}
			}
		})
	}
	warmUp.Wait()
	raftMeasure(b, 64, "commits/s", propose)
}
