package main

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/consensus/vsr"
	"github.com/coterie-go/coterie/consensus/zab"
)

// protocol is one entry of the comparison, with all the data that the program needs about a protocol.
type protocol struct {
	name     string
	least    int                    // replicas
	survives func(nodes int) string // so many faults
	core     coreFunc
	start    startFunc
}

type (
	coreFunc  func(setup) (coterie.Core, error)
	startFunc func(setup) (service, error)
)

// setup describes one replica of a cluster.
type setup struct {
	id      coterie.NodeID
	ids     []coterie.NodeID
	seed    uint64        // the seed of this incarnation, not 0
	timeout time.Duration // the time after which a leader is suspected

	// Only a real replica has these.
	transport coterie.Transport
	journal   coterie.Journal
	snapshots coterie.Snapshots
}

func (s setup) voters() map[coterie.NodeID]string {
	voters := map[coterie.NodeID]string{}
	for _, id := range s.ids {
		voters[id] = ""
	}
	return voters
}

// service is a real replica.
type service interface {
	Propose(ctx context.Context, command []byte) ([]byte, error)
	Close() error
}

// protocols lists the compared protocols. To compare another protocol, add an entry.
func protocols() []protocol {
	return []protocol{
		{"raft", 3, minority, coreOf(raftConfig, raft.NewCore), startOf(raftConfig, raft.Start)},
		{"paxos", 3, minority, coreOf(paxosConfig, paxos.NewCore), startOf(paxosConfig, paxos.Start)},
		{"epaxos", 3, minority, coreOf(epaxosConfig, epaxos.NewCore), startOf(epaxosConfig, epaxos.Start)},
		{"vsr", 3, minority, coreOf(vsrConfig, vsr.NewCore), driverOf(vsrConfig, vsr.NewCore)},
		{"zab", 3, minority, coreOf(zabConfig, zab.NewCore), driverOf(zabConfig, zab.NewCore)},
		{"pbft", 4, third, coreOf(pbftConfig, pbft.NewCore), startOf(pbftConfig, pbft.Start)},
		{"hotstuff", 4, third, coreOf(hotstuffConfig, hotstuff.NewCore), startOf(hotstuffConfig, hotstuff.Start)},
		{"tendermint", 4, third, coreOf(tendermintConfig, tendermint.NewCore), startOf(tendermintConfig, tendermint.Start)},
	}
}

func coreOf[Config any, C coterie.Core](config func(setup) Config, newCore func(Config) (C, error)) coreFunc {
	return func(s setup) (coterie.Core, error) { return newCore(config(s)) }
}

func startOf[Config any, Node service](config func(setup) Config, start func(Config) (Node, error)) startFunc {
	return func(s setup) (service, error) { return start(config(s)) }
}

// driverOf starts a protocol that has only a Core.
func driverOf[Config any, C consensus.Core](config func(setup) Config, newCore func(Config) (C, error)) startFunc {
	return func(s setup) (service, error) {
		core, err := newCore(config(s))
		if err != nil {
			return nil, err
		}
		return consensus.Start(core, consensus.Config{
			StateMachine: nothing{}, Transport: s.transport, Journal: s.journal, Snapshots: s.snapshots,
		})
	}
}

func raftConfig(s setup) raft.Config {
	return raft.Config{
		ID: s.id, Voters: s.voters(), Seed: s.seed, ElectionTimeout: s.timeout,
		StateMachine: nothing{}, Transport: s.transport, Journal: s.journal, Snapshots: s.snapshots,
	}
}

func paxosConfig(s setup) paxos.Config {
	return paxos.Config{
		ID: s.id, Voters: s.voters(), Seed: s.seed, ElectionTimeout: s.timeout,
		StateMachine: nothing{}, Transport: s.transport, Journal: s.journal, Snapshots: s.snapshots,
	}
}

func epaxosConfig(s setup) epaxos.Config {
	return epaxos.Config{
		ID: s.id, Peers: s.voters(), Seed: s.seed, Timeout: s.timeout,
		StateMachine: commuting{}, Transport: s.transport, Journal: s.journal, Snapshots: s.snapshots,
	}
}

func pbftConfig(s setup) pbft.Config {
	return pbft.Config{
		ID: s.id, Voters: s.voters(), Keys: s.publicKeys(), Key: keyOf(s.id), Seed: s.seed, ViewTimeout: s.timeout,
		StateMachine: nothing{}, Transport: s.transport, Journal: s.journal, Snapshots: s.snapshots,
	}
}

func hotstuffConfig(s setup) hotstuff.Config {
	return hotstuff.Config{
		ID: s.id, Voters: s.voters(), Keys: s.publicKeys(), Key: keyOf(s.id), Timeout: s.timeout,
		StateMachine: nothing{}, Transport: s.transport, Journal: s.journal, Snapshots: s.snapshots,
	}
}

func tendermintConfig(s setup) tendermint.Config { return tendermint.Config(hotstuffConfig(s)) }

func vsrConfig(s setup) vsr.Config {
	return vsr.Config{ID: s.id, Members: s.ids, Seed: s.seed, Timeout: s.timeout}
}

func zabConfig(s setup) zab.Config { return zab.Config(vsrConfig(s)) }

// keyOf gives every replica its own key. The simulation has no Byzantine replicas, so it does not verify signatures.
func keyOf(id coterie.NodeID) ed25519.PrivateKey {
	secret := sha256.Sum256([]byte("an example's key of " + id))
	return ed25519.NewKeyFromSeed(secret[:])
}

func (s setup) publicKeys() map[coterie.NodeID]ed25519.PublicKey {
	keys := map[coterie.NodeID]ed25519.PublicKey{}
	for _, id := range s.ids {
		keys[id] = keyOf(id).Public().(ed25519.PublicKey)
	}
	return keys
}

func third(nodes int) string { return fmt.Sprintf("%d of any kind", (nodes-1)/3) }

func minority(nodes int) string { return fmt.Sprintf("%d crashed", (nodes-1)/2) }
