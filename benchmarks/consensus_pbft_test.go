package benchmarks

import (
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/internal/testkit/workload/consensusload"
)

// consensusByzantine are the protocols that tolerate Byzantine replicas.
var consensusByzantine = []consensusProtocol{
	{"pbft", consensusload.Signed(consensusload.PBFT), 4},
	{"hotstuff", consensusload.Signed(hotstuff.Start), 4},
	{"tendermint", consensusload.Signed(func(c hotstuff.Config) (*tendermint.Node, error) { return tendermint.Start(tendermint.Config(c)) }), 4},
}
