package benchmarks

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit/workload/consensusload"
	"github.com/coterie-go/coterie/transport"
)

// consensusProtocol starts the usual number of replicas of a protocol on one network.
type consensusProtocol struct {
	name  string
	start func(network *transport.Network, ids []coterie.NodeID) ([]consensus.Replica, error)
	nodes int
}

// consensusProtocols are the library's protocols.
var consensusProtocols = append([]consensusProtocol{
	{"raft", consensusload.Raft, 3},
	{"paxos", consensusload.Paxos, 3},
	{"vsr", consensusVSR, 3},
	{"zab", consensusZab, 3},
}, consensusByzantine...)

// BenchmarkConsensus measures commits of real replicas of every protocol in one process: bytes on the wire, journals in
// memory, 64 proposers, commands of 16 bytes.
func BenchmarkConsensus(b *testing.B) {
	for _, p := range consensusProtocols {
		b.Run(fmt.Sprintf("protocol=%s/proposers=64/impl=coterie", p.name), func(b *testing.B) {
			raftMeasure(b, 64, "commits/s", consensusload.Proposer(b, p.nodes, p.start))
		})
	}
	b.Run("protocol=epaxos/proposers=64/impl=coterie", func(b *testing.B) { epaxosMeasure(b, 1, 0) })
}
