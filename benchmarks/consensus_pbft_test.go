package benchmarks

import (
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/internal/workload"
)

// consensusByzantine are the protocols that tolerate Byzantine replicas.
var consensusByzantine = []consensusProtocol{
	{"pbft", workload.Signed(workload.PBFT), 4},
	{"hotstuff", workload.Signed(hotstuff.Start), 4},
	{"tendermint", workload.Signed(func(c hotstuff.Config) (*tendermint.Node, error) { return tendermint.Start(tendermint.Config(c)) }), 4},
}
